"""A MongoDB replica set with mutual TLS, a key file, roles, and its own port, directory and layout of files."""

import json
import select
from collections.abc import Iterator
from subprocess import Popen

from hosts import Failed, Host, eventually
from recipe import Recipe, edited

# The settings of the unit in MongoDB's package.
UNIT = """
[Service]
User=mongodb
Group=mongodb
Environment=MONGODB_CONFIG_OVERRIDE_NOFORK=1
ExecStart=/usr/local/bin/mongod --config /etc/mongod.conf
RuntimeDirectory=mongodb

[Install]
WantedBy=multi-user.target
"""
SERVER = """
net:
  port: {port}
  bindIp: localhost,{host.name}
  tls:
    mode: requireTLS
    CAFile: /etc/mongodb/ca.pem
    certificateKeyFile: /etc/mongodb/server.both
security:
  authorization: enabled
  keyFile: /etc/mongodb/keyfile
  javascriptEnabled: false
replication:
  replSetName: shop
  oplogSizeMB: 50
storage:
  dbPath: /srv/mongodb
  directoryPerDB: true
  wiredTiger:
    engineConfig:
      cacheSizeGB: 0.25
      configString: log=(file_max=2MB,prealloc=false)
systemLog:
  destination: file
  path: /var/log/mongodb/mongod.log
  logAppend: true
processManagement:
  pidFilePath: /run/mongodb/mongod.pid
"""
ACCOUNTS = """
db.createUser({user: 'root', pwd: 'root-secret', roles: ['root']})
db.auth('root', 'root-secret')
db.createUser({user: 'app', pwd: 'app-secret', roles: [{role: 'readWrite', db: 'shop'}]})
const roles = ['clusterMonitor', 'clusterManager'].map(role => ({role, db: 'admin'}))
db.getSiblingDB('$external').createUser({user: 'CN=quorate', roles})
"""
TLS = "--tls --tlsCAFile /etc/mongodb/ca.pem --tlsCertificateKeyFile /etc/mongodb/client.both"
ORDERS = "db.getSiblingDB('shop').orders"


def issue_certificate(host: Host, name: str, owner: str, subject: str) -> None:
    """MongoDB takes a certificate and its key in one file."""
    host.certificate("/etc/mongodb", name, owner, subject)
    both = host.run(f"cat /etc/mongodb/{name}.pem /etc/mongodb/{name}.key")
    host.put(f"/etc/mongodb/{name}.both", both, owner=owner, mode=0o600)


def install_shell(host: Host, user: str, subject: str) -> None:
    host.run("ln -sf /opt/programs/mongo /usr/local/bin")
    issue_certificate(host, "client", user, subject)


class System(Recipe):
    unit = "mongod.service"
    port = 27117
    init = "--system mongodb --data-dir /srv/mongodb"
    settings = ("/etc/mongod.conf", "/etc/mongodb")
    data = ("/srv/mongodb", "/var/log/mongodb")

    def __init__(self, members: list[Host], admin: Host) -> None:
        super().__init__(members, admin)
        # A new shell for each write would keep a whole core busy.
        self.clients: dict[str, Popen[str]] = {}

    def install(self, host: Host) -> None:
        host.run("""
            id mongodb || useradd --system mongodb
            ln -sf /opt/programs/conda/bin/mongod /usr/local/bin
            install -d -m 750 -o mongodb -g mongodb /srv/mongodb /var/log/mongodb
            install -d -m 700 /srv/mongodb/lost+found
        """)
        install_shell(host, "mongodb", "/CN=quorate")
        issue_certificate(host, "server", "mongodb", f"/O=shop/CN={host.name}")
        host.put("/etc/mongodb/keyfile", "sharedsecret", owner="mongodb", mode=0o400)
        host.put("/etc/mongod.conf", SERVER.format(host=host, port=self.port))
        host.put("/usr/lib/systemd/system/mongod.service", UNIT)

    def found(self) -> None:
        install_shell(self.admin, "root", "/CN=app")
        for member in self.members:
            member.run("systemctl start mongod")
        entries = [{"_id": number, "host": f"{host.name}:{self.port}"} for number, host in enumerate(self.members)]
        initiate = f"assert.commandWorked(rs.initiate({{_id: 'shop', members: {json.dumps(entries)}}}))"
        eventually("the set is initiated", lambda: self.evaluate(self.members[0], initiate, user=None))
        self.evaluate(self.leader(user=None), ACCOUNTS, user=None)

    def shell(self, server: str, user: str | None) -> str:
        login = f"-u {user} -p {user}-secret" if user else ""
        return f"mongo --quiet {TLS} {login} {server}:{self.port}/admin"

    def evaluate(self, member: Host, code: str, user: str | None = "root") -> str:
        """Runs JavaScript on the member's host, and returns the last line that it prints."""
        printed = member.run(self.shell("localhost", user) + ' --eval "$(cat)"', stdin=code)
        return printed.removesuffix("\n").rpartition("\n")[2]

    def write(self, member: Host, key: int) -> None:
        session = self.shell(member.name, "app") + " | sed -un 's/^answer: //p'"
        client = self.clients.pop(member.name, None) or self.admin.spawn(session)
        assert client.stdin and client.stdout
        insert = f"{ORDERS}.insertOne({{_id: {key}}}, {{writeConcern: {{w: 'majority', wtimeout: 8000}}}})"
        code = f"try {{ print('answer:', {insert}.insertedId) }} catch (error) {{ print('answer:', error.message) }}"
        print(code, file=client.stdin, flush=True)
        has_answer, _, _ = select.select([client.stdout], [], [], 10)
        answer = client.stdout.readline() if has_answer else "no answer"
        if answer.strip() != str(key):
            client.stdin.close()
            raise Failed(f"{member.name} did not acknowledge {key}: {answer}")
        self.clients[member.name] = client

    def keys(self, member: Host) -> set[int]:
        listed = self.evaluate(member, f"rs.secondaryOk(); print({ORDERS}.distinct('_id').join(' '))", user="app")
        return {int(key) for key in listed.split()}

    def leader(self, user: str | None = "root") -> Host:
        def primaries() -> list[Host]:
            question = "db.hello().isWritablePrimary"
            return [member for member in self.members if self.evaluate(member, question, user) == "true"]

        return eventually("the set has a primary", primaries)[0]

    def prepare_agent(self, host: Host) -> None:
        login = f"{TLS} --authenticationMechanism MONGODB-X509 --authenticationDatabase $external"
        host.put("/etc/quorate/mongodb.login", login, owner="mongodb", mode=0o600)

    def administer(self, *commands: str) -> None:
        self.evaluate(self.leader(), "\n".join(f"assert.commandWorked({command})" for command in commands))

    def faults(self, host: Host) -> Iterator[str]:
        with edited(host, "/etc/mongod.conf", "/etc/mongodb/keyfile", "/srv/mongodb/keyfile"):
            yield "rejoin.*/srv/mongodb/keyfile"

        # MongoDB adds an arbiter only under a default write concern. A set that was founded with one has no default.
        arbiter = f"{self.admin.name}:{self.port}"
        set_default = "db.adminCommand({setDefaultRWConcern: 1, defaultWriteConcern: {w: 'majority'}})"
        unset_default = "db.getSiblingDB('config').settings.remove({_id: 'ReadWriteConcernDefaults'})"
        self.administer(set_default, f"rs.addArb('{arbiter}')", unset_default)
        host.run("systemctl restart mongod")
        yield "an arbiter and no default write concern"
        self.administer(set_default, f"rs.remove('{arbiter}')")

        # The agent can read its member, but could not make it go on alone.
        users, role = "db.getSiblingDB('$external')", "{role: 'clusterManager', db: 'admin'}"
        self.administer(f"{users}.runCommand({{revokeRolesFromUser: 'CN=quorate', roles: [{role}]}})")
        yield "clusterManager"
        self.administer(f"{users}.runCommand({{grantRolesToUser: 'CN=quorate', roles: [{role}]}})")

    def own_procedure(self) -> None:
        """Stops the others, restarts the first member, and forces a configuration with only that one."""
        first = self.members[0]
        for member in self.members[1:]:
            member.run("systemctl stop mongod")
        first.run("systemctl restart mongod")
        force = """
            const alone = rs.conf()
            alone.members = alone.members.filter(member => member.host == db.hello().me)
            assert.commandWorked(rs.reconfig(alone, {force: true}))
        """
        eventually("the forced configuration is accepted", lambda: self.evaluate(first, force))
