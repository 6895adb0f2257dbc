"""MariaDB 11.8 under Debian's unit, with TLS everywhere, mariabackup, GTIDs and the binary log in /var/log/mysql."""

from collections.abc import Iterator

from hosts import Host
from recipe import SYSTEM_FILE, Recipe, edited

SERVER = """
[mariadbd]
bind_address = 0.0.0.0
datadir = /srv/mysql
tmpdir = /srv/mysql-tmp
log_error = /var/log/mysql/error.log
slow_query_log = ON
slow_query_log_file = /var/log/mysql/slow.log
skip_name_resolve
local_infile = OFF

ssl_ca = /etc/mysql/tls/ca.pem
ssl_cert = /etc/mysql/tls/server.pem
ssl_key = /etc/mysql/tls/server.key
require_secure_transport = ON

server_id = 1
log_bin = /var/log/mysql/mysql-bin
log_slave_updates = ON
sync_binlog = 1
binlog_format = row
wsrep_gtid_mode = ON
wsrep_gtid_domain_id = 7

innodb_autoinc_lock_mode = 2
innodb_buffer_pool_size = 32M
innodb_log_file_size = 8M

wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_provider_options = "{provider_options}"
wsrep_cluster_name = shop
wsrep_cluster_address = gcomm://{peers}
wsrep_node_name = {host.name}
wsrep_node_address = {host.address}
wsrep_sst_method = mariabackup
wsrep_sst_auth = backup:backup-secret

[sst]
ssl_mode = VERIFY_CA
# The hosts have no syslog.
sst_syslog = -1
"""
PROVIDER_OPTIONS = (
    "gcache.size=8M",
    "socket.ssl_ca=/etc/mysql/tls/ca.pem",
    "socket.ssl_cert=/etc/mysql/tls/server.pem",
    "socket.ssl_key=/etc/mysql/tls/server.key",
)
ACCOUNTS = """
create database shop;
create table shop.orders (id bigint primary key);
grant select, insert on shop.* to app@'%' identified by 'app-secret' require x509;
grant reload, process, lock tables, binlog monitor on *.* to backup@localhost identified by 'backup-secret';
grant process on *.* to quorate@localhost identified by 'agent-secret';
drop user mysql@localhost;
"""
CLIENT = """
[client]
user = app
password = app-secret
ssl_ca = /root/tls/ca.pem
ssl_cert = /root/tls/app.pem
ssl_key = /root/tls/app.key
"""


class System(Recipe):
    unit = "mariadb.service"
    port = 3306
    packages = "mariadb-11.8"
    init = "--system galera --data-dir /srv/mysql"
    settings = ("/etc/mysql/mariadb.conf.d", "/etc/mysql/tls")
    data = ("/srv/mysql", "/var/log/mysql")

    def install(self, host: Host) -> None:
        host.run("""
            mariadbd --version | grep -F ' 11.8.'
            cp -R /opt/programs/mariadb-11.8/etc/mysql /etc
            install -d -m 2750 -o mysql -g mysql /srv/mysql /srv/mysql-tmp /var/log/mysql
        """)
        host.certificate("/etc/mysql/tls", "server", owner="mysql")
        peers = ",".join(member.name for member in self.members)
        server = SERVER.format(host=host, peers=peers, provider_options=";".join(PROVIDER_OPTIONS))
        host.put("/etc/mysql/mariadb.conf.d/70-shop.cnf", server, owner="mysql", mode=0o600)

    def found(self) -> None:
        self.admin.certificate("/root/tls", "app")
        self.admin.put("/root/app.cnf", CLIENT, mode=0o600)
        self.members[0].run("mariadb-install-db --user=mysql --skip-test-db; galera_new_cluster")
        self.members[0].run("mariadb", stdin=ACCOUNTS)
        for member in self.members[1:]:
            member.run("systemctl start mariadb")

    def query(self, member: Host, sql: str) -> str:
        return self.admin.run(f"timeout 10 mariadb --defaults-file=/root/app.cnf -N -h {member.name}", stdin=sql)

    def write(self, member: Host, key: int) -> None:
        self.query(member, f"insert into shop.orders values ({key})")

    def keys(self, member: Host) -> set[int]:
        return {int(key) for key in self.query(member, "select id from shop.orders").split()}

    def prepare_agent(self, host: Host) -> None:
        login = "[client-quorate]\nuser = quorate\npassword = agent-secret\n"
        host.put("/etc/mysql/conf.d/quorate.cnf", login, owner="mysql", mode=0o600)

    def faults(self, host: Host) -> Iterator[str]:
        with edited(host, "/etc/quorate/agent/agent.toml", '"/srv/mysql"', '"/var/lib/mysql"'):
            yield "/srv/mysql"
        with edited(host, "/etc/mysql/mariadb.conf.d/70-shop.cnf", "/etc/mysql/tls/server.key", "/srv/mysql/a.key"):
            yield "rejoin.*/srv/mysql/a.key"
        # The agent is not given the directory of the binary log.
        with edited(host, SYSTEM_FILE, "log_bin log_bin_index", "log_bin_index"):
            yield "arm:/var/log/mysql"
        # The GTID is taken for a part of the position.
        with edited(host, SYSTEM_FILE, "${recovered%%,*}", "$recovered"):
            yield "arm:found no position"

    def own_procedure(self) -> None:
        """Stops every member, and bootstraps from the last one."""
        for member in reversed(self.members):
            member.run("systemctl stop mariadb")
        self.members[0].run("galera_new_cluster")
