"""Consul servers with mutual TLS, HTTPS only, a gossip key and ACLs that deny by default."""

import json
import ssl
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPException, HTTPSConnection
from typing import Any

from hosts import Failed, Host, eventually
from recipe import SYSTEM_FILE, Recipe, edited

# The settings of the unit in HashiCorp's package.
UNIT = """
[Service]
Type=notify
User=consul
Group=consul
ExecStart=/usr/local/bin/consul agent -config-dir=/etc/consul.d/
KillMode=process
Restart=on-failure

[Install]
WantedBy=multi-user.target
"""
SERVER = """
server = true
bootstrap_expect = 3
datacenter = "east"
primary_datacenter = "east"
data_dir = "/srv/consul"
log_file = "/var/log/consul/"
bind_addr = "{host.address}"
client_addr = "0.0.0.0"
retry_join = {peers}
disable_update_check = true
ports {{ http = -1, https = 8501 }}

encrypt = "{gossip_key}"
ca_file = "/etc/consul.d/tls/ca.pem"
cert_file = "/etc/consul.d/tls/server.pem"
key_file = "/etc/consul.d/tls/server.key"
verify_incoming = true
verify_outgoing = true
verify_server_hostname = true

acl {{
  enabled = true
  default_policy = "deny"
  enable_token_persistence = true
  tokens {{ master = "{tokens[admin]}", agent = "{tokens[server]}" }}
}}
"""
AGENT_VARIABLES = """
CONSUL_HTTP_SSL=true
CONSUL_CACERT=/etc/quorate/consul/ca.pem
CONSUL_CLIENT_CERT=/etc/quorate/consul/client.pem
CONSUL_CLIENT_KEY=/etc/quorate/consul/client.key
"""
GOSSIP_KEY = "A" * 43 + "="
POLICIES = {
    "server": 'node_prefix "" { policy = "write" }',
    "app": 'key_prefix "orders/" { policy = "write" }',
    "quorate": 'agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }',
}
TOKENS = {name: f"11111111-0000-0000-0000-{number:012}" for number, name in enumerate(["admin", *POLICIES])}


class System(Recipe):
    unit = "consul.service"
    port = 8501
    init = (
        "--system consul --data-dir /srv/consul --member-ca /etc/quorate/consul/ca.pem "
        "--client-cert /etc/quorate/consul/client.pem --client-key /etc/quorate/consul/client.key"
    )
    settings = ("/etc/consul.d",)
    data = ("/srv/consul", "/var/log/consul")

    def install(self, host: Host) -> None:
        host.run("""
            id consul || useradd --system --home-dir /etc/consul.d consul
            ln -sf /opt/programs/conda/bin/consul /usr/local/bin
            install -d -m 2750 -o consul -g consul /etc/consul.d /srv/consul /var/log/consul
            install -d -m 700 /srv/consul/lost+found
        """)
        host.certificate("/etc/consul.d/tls", "server", owner="consul", names=("server.east.consul",))
        peers = json.dumps([member.address for member in self.members])
        server = SERVER.format(host=host, peers=peers, gossip_key=GOSSIP_KEY, tokens=TOKENS)
        host.put("/etc/consul.d/consul.hcl", server, owner="consul", mode=0o640)
        host.put("/usr/lib/systemd/system/consul.service", UNIT)

    def found(self) -> None:
        self.admin.certificate("/root/tls", "app")
        for member in self.members:
            member.run("systemctl start consul")
        eventually("Consul has enabled its ACLs", lambda: self.request(self.leader(), "admin", "acl/policies"))
        leader = self.leader()
        for name, rules in POLICIES.items():
            self.request(leader, "admin", "acl/policy", {"Name": name, "Rules": rules})
            self.request(leader, "admin", "acl/token", {"SecretID": TOKENS[name], "Policies": [{"Name": name}]})

    def request(self, member: Host, login: str, path: str, body: object = None) -> Any:
        """Sends a PUT if there is a body, and otherwise a GET. Returns the answer's JSON."""
        folder = self.admin.path("/root/tls")
        tls = ssl.create_default_context(cafile=folder / "ca.pem")
        tls.load_cert_chain(folder / "app.pem", folder / "app.key")
        method, sent = ("GET", None) if body is None else ("PUT", json.dumps(body))
        with closing(HTTPSConnection(member.address, self.port, context=tls, timeout=10)) as connection:
            try:
                connection.request(method, f"/v1/{path}", sent, {"X-Consul-Token": TOKENS[login]})
                response = connection.getresponse()
                answer = response.read().decode()
            except HTTPException as error:
                raise Failed(f"{member.name} broke off {path}: {error}") from error
        if response.status != 200:
            raise Failed(f"{member.name} answered {path} with {response.status}: {answer}")
        return json.loads(answer or "null")

    def write(self, member: Host, key: int) -> None:
        if not self.request(member, "app", f"kv/orders/{key}", key):
            raise Failed(f"{member.name} did not store {key}")

    def keys(self, member: Host) -> set[int]:
        return {int(key.removeprefix("orders/")) for key in self.request(member, "app", "kv/orders/?keys&stale")}

    def leader(self) -> Host:
        address = eventually("Consul has a leader", lambda: self.request(self.members[0], "admin", "status/leader"))
        return next(member for member in self.members if address == f"{member.address}:8300")

    def prepare_agent(self, host: Host) -> None:
        host.certificate("/etc/quorate/consul", "client", owner="consul")
        host.put("/etc/quorate/consul.env", AGENT_VARIABLES)
        host.put("/etc/quorate/consul.token", TOKENS["quorate"], owner="consul", mode=0o600)

    def faults(self, host: Host) -> Iterator[str]:
        # The file looks for the log where this release does not keep it.
        with edited(host, SYSTEM_FILE, "test -e {data}/raft/raft.db || ", ""):
            yield "has_data"
        with edited(host, "/etc/consul.d/consul.hcl", "/etc/consul.d/tls/server.key", "/srv/consul/a.key"):
            yield "rejoin.*/srv/consul/a.key"
        # A rotation leaves the new key only in the data directory.
        with edited(host, "/etc/consul.d/consul.hcl", GOSSIP_KEY, "E" * 43 + "="):
            yield "gossip key"
        self.request(host, "admin", "agent/token/default", {"Token": TOKENS["app"]})
        yield "set-agent-token"
        self.request(host, "admin", "agent/token/default", {"Token": ""})
        with edited(host, "/etc/systemd/system/quorate-agent.service", "AF_UNIX AF_NETLINK", "AF_UNIX"):
            yield "arm:netlink|bind_addr"

    def own_procedure(self) -> None:
        """Stops every server, and starts one with a peers.json."""
        for member in reversed(self.members):
            member.run("systemctl stop consul")
        first = self.members[0]
        peer = {"id": first.run("cat /srv/consul/node-id").strip(), "address": f"{first.address}:8300"}
        first.put("/srv/consul/raft/peers.json", json.dumps([peer]), owner="consul")
        first.run("systemctl start consul")
