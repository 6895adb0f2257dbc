"""etcd under Debian's unit, with mutual TLS, logins, corruption checks and a separate write-ahead log."""

import json
from collections.abc import Iterator

from hosts import Host, check, eventually
from recipe import Recipe, drop_in, edited

CONFIG = "/etc/etcd/etcd.yaml"
TLS = "/etc/etcd/tls"
PASSWORD = "/etc/etcd/quorate.password"


class System(Recipe):
    unit = "etcd.service"
    packages = "etcd-newest"
    gets_new_host = True
    port = 2379
    init = (
        f"--adapter etcd --unit {unit} --data-dir /srv/etcd/data --user quorate --password-file {PASSWORD} "
        f"--member-ca {TLS}/ca.pem --client-cert {TLS}/quorate.pem --client-key {TLS}/quorate.key"
    )
    settings = ("/etc/etcd", "/etc/default/etcd")
    data = ("/srv/etcd/data", "/srv/etcd-wal/wal")

    def install(self, host: Host) -> None:
        host.run("install -d -o etcd -g etcd -m 700 /var/lib/etcd /srv/etcd /srv/etcd/data /srv/etcd-wal")
        for name in ("server", "peer", "quorate"):
            host.certificate(TLS, name, "etcd")
        host.put(PASSWORD, "quorate-secret\n", "etcd", 0o600)
        host.put("/etc/default/etcd", f'DAEMON_ARGS="--config-file {CONFIG}"\n')
        security = "".join(
            f"""
{side}-transport-security:
  cert-file: {TLS}/{name}.pem
  key-file: {TLS}/{name}.key
  trusted-ca-file: {TLS}/ca.pem
  client-cert-auth: true"""
            for side, name in (("client", "server"), ("peer", "peer"))
        )
        host.put(
            CONFIG,
            f"""name: {host.name}
data-dir: {self.data[0]}
wal-dir: {self.data[1]}
listen-client-urls: https://{host.address}:2379,https://127.0.0.1:2379
advertise-client-urls: https://{host.name}:2379
listen-peer-urls: https://{host.address}:2380
initial-advertise-peer-urls: https://{host.name}:2380
initial-cluster: {",".join(f"{it.name}=https://{it.name}:2380" for it in self.members)}
initial-cluster-token: production
initial-cluster-state: new
heartbeat-interval: 250
election-timeout: 2500
quota-backend-bytes: 8589934592
auto-compaction-mode: periodic
auto-compaction-retention: 1h
experimental-initial-corrupt-check: true
experimental-compact-hash-check-enabled: true{security}
""",
        )

    def etcdctl(self, member: Host, command: str, login: str = "root") -> str:
        """Logs in by the name in a certificate."""
        return self.admin.run(
            f"/opt/programs/etcd-newest/usr/bin/etcdctl --endpoints https://{member.name}:2379 --dial-timeout 5s "
            f"--cacert {TLS}/ca.pem --cert {TLS}/{login}.pem --key {TLS}/{login}.key {command}"
        )

    def found(self) -> None:
        first = self.members[0]
        first.show("etcd --version")
        for login in ("root", "shop"):
            self.admin.certificate(TLS, login, subject=f"/CN={login}")
        for host in self.members:
            host.run("systemctl start --no-block etcd")
        eventually("etcd serves", lambda: self.etcdctl(first, "put founded yes"))
        for command in (
            "role add root",
            "role add shop",
            "role grant-permission shop --prefix readwrite orders/",
            "user add root --no-password",
            "user add shop --no-password",
            "user add quorate:quorate-secret",
            "user grant-role root root",
            "user grant-role shop shop",
            "user grant-role quorate root",
            "auth enable",
        ):
            self.etcdctl(first, command)

    def write(self, member: Host, key: int) -> None:
        self.etcdctl(member, f"put orders/{key} {key}", "shop")

    def keys(self, member: Host) -> set[int]:
        return set(
            map(int, self.etcdctl(member, "get orders/ --prefix --print-value-only --consistency s", "shop").split())
        )

    def leads(self, member: Host) -> bool:
        status = json.loads(self.etcdctl(member, "endpoint status -w json"))[0]["Status"]
        return bool(status.get("leader") == status["header"]["member_id"])

    def leader(self) -> Host:
        return eventually("etcd has a leader", lambda: next(filter(self.leads, self.members), None))

    def faults(self, host: Host) -> Iterator[str]:
        with edited(host, PASSWORD, "quorate-secret", "outdated"):
            yield f"{host.name}.*password"
        with edited(host, "/etc/quorate/agent/etcd.toml", self.data[0], "/var/lib/etcd"):
            yield f"limit .*{host.name}.*/var/lib/etcd"
            yield f"arm:keeps the member.s data in {self.data[0]}"

    def changes(self, host: Host) -> Iterator[str]:
        yield from super().changes(host)
        restart, follow = "systemctl restart etcd", "quorate up /etc/quorate/agent; systemctl start etcd"
        process = "/proc/$(systemctl show --value --property MainPID etcd)"

        host.run("cp /usr/bin/etcd /usr/local/bin")
        command = "ExecStart=\nExecStart=/usr/local/bin/etcd $DAEMON_ARGS '--name=${WHO} %p'"
        with drop_in(host, self.unit, "override", f"Environment=WHO=new\n{command}"):
            words = host.show(f"{restart}; tr '\\0' '|' < {process}/cmdline; echo").strip()
            check(words == f"/usr/local/bin/etcd|--config-file|{CONFIG}|--name=new etcd|", f"etcd runs {words}")

        with edited(host, CONFIG, f"{host.address}:2379,https://127.0.0.1:2379", f"{host.address}:2479"):
            host.show(restart)
            yield "port 2479"
        host.show(restart)

        with edited(host, CONFIG, self.data[1], "/srv/etcd-wal/empty"):
            yield "without its log"

        moved = "/srv/etcd/moved"
        with edited(host, CONFIG, self.data[0], moved):
            host.show(f"systemctl stop etcd; mv {self.data[0]} {moved}; ! systemctl start etcd")
            yield f"keeps the data in {moved}"
            host.show(follow)
        host.show(f"systemctl stop etcd; mv {moved} {self.data[0]}; {follow}")

        owned = f"/srv/etcd /srv/etcd-wal {TLS} {PASSWORD}"
        with drop_in(host, self.unit, "override", "User=daemon"):
            yield "User= of etcd.service cannot reach the agent"
            host.show(f"systemctl stop etcd; chown -R daemon {owned}; {follow}")
        host.show(f"systemctl stop etcd; chown -R etcd {owned}; {follow}")

    def prepare_rejoin(self, host: Host) -> None:
        host.show(f"mkdir /srv/old; mv {self.data[0]}/* {self.data[1]}/* /srv/old")

    def own_procedure(self) -> None:
        first, *others = self.members
        for host in others:
            host.run("systemctl stop etcd")
        first.show(f"systemctl stop etcd; echo 'force-new-cluster: true' >> {CONFIG}; systemctl start etcd")
