"""PostgreSQL 18 under Debian's unit, with verified TLS, SCRAM, slots, a synchronous standby and a separate, archived WAL."""

from collections.abc import Iterator

import power
from hosts import Host, check, eventually
from recipe import Recipe, edited

BIN = "/usr/lib/postgresql/18/bin"
ETC = "/etc/postgresql/18/main"
TLS = "/etc/postgresql/tls"
DATA, WAL = "/srv/postgresql/data", "/srv/postgresql-wal/wal"
VERIFIED = f"sslmode=verify-full sslrootcert={TLS}/ca.pem"
PASSWORD = "/etc/quorate/postgres.password"
FENCE_AGENT = "/usr/local/sbin/fence_fake"

SERVER = f"""
listen_addresses = '*'
unix_socket_directories = '/run/postgresql'
shared_buffers = 16MB
ssl = on
ssl_cert_file = '{TLS}/server.pem'
ssl_key_file = '{TLS}/server.key'
logging_collector = on
log_directory = '/var/log/postgresql'
shared_preload_libraries = 'pg_stat_statements'
archive_mode = on
archive_command = 'cp --no-clobber %p /srv/archive/%f'
wal_keep_size = 1GB
synchronous_standby_names = 'ANY 1 ("n1", "n2", "n3")'
allow_alter_system = off
"""
ACCESS = """
local all postgres peer
hostssl postgres shop,quorate 10.0.0.0/24 scram-sha-256
hostssl replication replicator,quorate 10.0.0.0/24 scram-sha-256
"""
ACCOUNTS = """
SET synchronous_commit = local;
CREATE USER replicator REPLICATION PASSWORD 'replicator-secret';
CREATE USER quorate SUPERUSER PASSWORD 'quorate-secret';
CREATE USER shop PASSWORD 'shop-secret';
CREATE TABLE orders (id bigint);
GRANT SELECT, INSERT ON orders TO shop;
"""


class System(Recipe):
    unit = "postgresql@18-main.service"
    port = 5432
    init = (
        f"--adapter postgres --unit {unit} --data-dir {DATA} --pg-bin {BIN} --user quorate --password-file {PASSWORD} "
        f"--fence-agent {FENCE_AGENT} --fence-option 'plug={{member}}'"
    )
    settings = ("/etc/postgresql",)
    data = (DATA, WAL)
    fails_over = True

    def __init__(self, members: list[Host], admin: Host) -> None:
        super().__init__(members, admin)
        power.serve(members)

    def install(self, host: Host) -> None:
        host.run(f"""
            rm -rf /etc/postgresql/* /usr/lib/postgresql/*
            ln -s /opt/programs/postgresql-18 /usr/lib/postgresql/18
            install -d -o postgres -g postgres -m 700 /var/lib/postgresql /srv/postgresql /srv/postgresql-wal /srv/archive
            pg_createcluster --datadir {DATA} 18 main -- --waldir {WAL} --wal-segsize 1 --data-checksums --no-sync
        """)
        host.certificate(TLS, "server", "postgres")
        host.put(f"{ETC}/conf.d/shop.conf", f"{SERVER}cluster_name = '{host.name}'\n", "postgres")
        host.put(f"{ETC}/pg_hba.conf", ACCESS, "postgres", 0o640)
        host.put("/var/lib/postgresql/.pgpass", "*:*:*:replicator:replicator-secret\n", "postgres", 0o600)

    def administer(self, host: Host, sql: str) -> str:
        return host.run(f"{BIN}/psql -XAtq -h /run/postgresql -v ON_ERROR_STOP=1", "postgres", sql).strip()

    def clone(self, primary: Host, standby: Host) -> None:
        standby.run(
            f"rm -r {DATA} {WAL}; {BIN}/pg_basebackup -d 'host={primary.name} user=replicator {VERIFIED}' -D {DATA} --waldir {WAL} "
            f"--write-recovery-conf --create-slot --slot {standby.name}_of_{primary.name} --checkpoint fast --no-sync",
            "postgres",
        )
        standby.run(f"systemctl start {self.unit}")

    def found(self) -> None:
        primary, *standbys = self.members
        self.admin.certificate(TLS, "shop")
        primary.show(f"{BIN}/postgres --version; systemctl start {self.unit}")
        self.administer(primary, ACCOUNTS)
        for standby in standbys:
            self.clone(primary, standby)

    def query(self, member: Host, sql: str) -> str:
        login = f"host={member.name} dbname=postgres user=shop password=shop-secret {VERIFIED}"
        return self.admin.run(f"/opt/programs/postgresql-18/bin/psql -XAtq '{login}' -c '{sql}'", timeout=10)

    def write(self, member: Host, key: int) -> None:
        self.query(member, f"INSERT INTO orders VALUES ({key})")

    def keys(self, member: Host) -> set[int]:
        return set(map(int, self.query(member, "SELECT id FROM orders").split()))

    def leader(self) -> Host:
        [primary] = (it for it in self.members if self.administer(it, "SELECT pg_is_in_recovery()") == "f")
        return primary

    def prepare_agent(self, host: Host) -> None:
        host.put(PASSWORD, "quorate-secret\n", "postgres", 0o600)
        host.put(FENCE_AGENT, power.FENCE_AGENT, mode=0o755)
        host.run(f"""sed -i '/^.adapter.postgres.$/a connection = "{VERIFIED}"' /etc/quorate/agent/postgres.toml""")

    def faults(self, host: Host) -> Iterator[str]:
        # The device calls every host off.
        with edited(host, FENCE_AGENT, 'exit "$code"', "exit 2"):
            yield f"failed fence .*{host.name}"
        with edited(host, f"{ETC}/pg_hba.conf", "replicator,quorate", "replicator"):
            host.run(f"systemctl reload {self.unit}")
            yield "failed limit .*pg_hba.conf"
        host.run(f"systemctl reload {self.unit}")

        # `status` advises this script for a standby that has lost its data.
        host.run(f"systemctl stop {self.unit}; rm -r {DATA}/* {WAL}/*")
        host.show("sh /etc/quorate/agent/setup-member.sh standby", "postgres")
        host.run(f"""
            grep -q verify-full {DATA}/postgresql.auto.conf
            mv {DATA}/pg_wal/* {WAL}; rmdir {DATA}/pg_wal; ln -s {WAL} {DATA}/pg_wal
            systemctl start {self.unit}
        """)

    def prepare_rejoin(self, host: Host) -> None:
        """Only checks that Debian's own command does not start the former primary past its gate."""
        for command, user in (("start", "postgres"), ("start -o -cwork_mem=1MB", "root")):
            refusal = host.show(f"! pg_ctlcluster 18 main {command} 2>&1", user)
            check("would bypass Quorate's gate" in refusal, f"pg_ctlcluster {command} was not refused")

    def own_procedure(self) -> None:
        """Stops the primary, promotes the first member, and copies that one to get a synchronous standby."""
        first, primary = self.members[0], self.leader()
        first.show("pg_ctlcluster 18 main restart")
        eventually(
            "the first member streams",
            lambda: self.administer(first, "SELECT status FROM pg_stat_wal_receiver") == "streaming",
        )
        primary.show("pg_ctlcluster 18 main stop")
        first.show("pg_ctlcluster 18 main promote")
        self.clone(first, primary)
