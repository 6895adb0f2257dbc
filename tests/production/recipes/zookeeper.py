"""Debian's ZooKeeper with a volume for its logs, few four-letter words, automatic purging and a digest login."""

import re
import socket
import struct
from collections.abc import Iterator

from hosts import Host, check, eventually
from recipe import Recipe, edited

CONFIG = "/etc/zookeeper/conf_example/zoo.cfg"
SNAPSHOTS, LOGS = "/var/lib/zookeeper/version-2", "/srv/txlog/version-2"
# The unit in docs/systems/zookeeper.md.
UNIT = """
[Service]
User=zookeeper
ExecStart=/usr/share/zookeeper/bin/zkServer.sh start-foreground
Restart=on-failure
SuccessExitStatus=143

[Install]
WantedBy=multi-user.target
"""
SERVER = """
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
dataLogDir=/srv/txlog
clientPort=2181
admin.enableServer=false
4lw.commands.whitelist=ruok, mntr
autopurge.snapRetainCount=3
autopurge.purgeInterval=1
preAllocSize=1024
server.1=n1:2888:3888
server.2=n2:2888:3888
server.3=n3:2888:3888
"""
VARIABLES = """
CLASSPATH=$CLASSPATH:/usr/share/java/slf4j-simple.jar
JMXDISABLE=true
SERVER_JVMFLAGS=-Djute.maxbuffer=8000000
JVMFLAGS="-Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"
"""
LARGE = 0
CREATE, CHILDREN, LOGIN = 1, 8, 100


def sized(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


class System(Recipe):
    unit = "zookeeper.service"
    port = 2181
    init = "--system zookeeper"
    settings = ("/etc/zookeeper/conf_example",)
    data = ("/var/lib/zookeeper", "/srv/txlog")

    def install(self, host: Host) -> None:
        host.run(f"""
            install -d -m 750 -o zookeeper -g zookeeper /var/lib/zookeeper /var/log/zookeeper /srv/txlog
            install -d -m 700 /srv/txlog/lost+found
            echo {host.name[1:]} > /etc/zookeeper/conf/myid
            ln -s /etc/zookeeper/conf/myid /var/lib/zookeeper
            chown zookeeper /etc/zookeeper/conf/
        """)
        host.run("cat >> /etc/zookeeper/conf/environment", stdin=VARIABLES)
        host.put(CONFIG, SERVER.replace(f"={host.name}:", "=0.0.0.0:"))
        host.put("/etc/systemd/system/zookeeper.service", UNIT)

    def found(self) -> None:
        for member in self.members:
            member.run("systemctl start zookeeper")
        self.write(self.leader(), LARGE)

    def request(self, member: Host, operation: int, body: bytes) -> bytes:
        """Opens a session, logs in, and returns the answer to one request."""
        with socket.create_connection((member.address, self.port), 10) as link, link.makefile("rb") as answers:

            def exchange(message: bytes) -> bytes:
                link.sendall(sized(message))
                answer = answers.read(int.from_bytes(answers.read(4), "big"))
                check(len(answer) >= 16, f"{member.name} closed the connection")
                return answer

            exchange(struct.pack(">iqiq", 0, 0, 10000, 0) + sized(bytes(16)) + b"\0")
            exchange(struct.pack(">iii", -4, LOGIN, 0) + sized(b"digest") + sized(b"app:secret"))
            answer = exchange(struct.pack(">ii", 1, operation) + body)
        error = struct.unpack_from(">iqi", answer)[2]
        check(error == 0, f"{member.name} answered with the error {error}")
        return answer[16:]

    def write(self, member: Host, key: int) -> None:
        creator_only = struct.pack(">ii", 1, 31) + sized(b"auth") + sized(b"")
        # A server that loses its jute.maxbuffer cannot load a value of this size.
        value = bytes(3_000_000 if key == LARGE else 0)
        self.request(member, CREATE, sized(b"/order-%d" % key) + sized(value) + creator_only + bytes(4))

    def keys(self, member: Host) -> set[int]:
        return set(map(int, re.findall(rb"order-(\d+)", self.request(member, CHILDREN, sized(b"/") + b"\0"))))

    def leads(self, member: Host) -> bool:
        return member.succeeds("exec 3<> /dev/tcp/127.0.0.1/2181; echo srvr >&3; grep -q 'Mode: leader' <&3")

    def leader(self) -> Host:
        return eventually("ZooKeeper has a leader", lambda: next(filter(self.leads, self.members), None))

    def faults(self, host: Host) -> Iterator[str]:
        host.run(f"mkdir aside; mv {SNAPSHOTS}/snapshot.* aside")
        yield "no-snapshot"
        yield "arm:no-snapshot.*was not stopped"
        host.run(f"mv aside/* {SNAPSHOTS}")
        with edited(host, f"{SNAPSHOTS}/currentEpoch", host.run(f"cat {SNAPSHOTS}/currentEpoch"), "0"):
            yield "old-epoch"
        with edited(host, f"{SNAPSHOTS}/acceptedEpoch", host.run(f"cat {SNAPSHOTS}/acceptedEpoch"), "0"):
            yield "old-epoch.*acceptedEpoch needs"
        host.run(f"mv {LOGS}/log.* {SNAPSHOTS}")
        yield "misplaced-files"
        yield "lost-log"
        yield f"failed limit .*{LOGS}/log.* is missing"
        host.run(f"mv {SNAPSHOTS}/log.* {LOGS}")
        host.run(f"cat {LOGS}/log.* > later; mv later {LOGS}/log.ff00000009")
        yield "log-gap"
        host.run(f"rm {LOGS}/log.ff00000009")
        with edited(host, "/etc/systemd/system/zookeeper.service", "/usr/share", "/opt"):
            yield "own-command"
        with edited(host, "/etc/systemd/system/zookeeper.service", "foreground", "foreground /srv/zoo.cfg"):
            yield "failed limit .*other-config"
        # This one stays, because the start behind the gate removes it.
        host.put(f"{LOGS}/log.ff00000001", "", owner="zookeeper")
        yield "empty-log"

    def own_procedure(self) -> None:
        """Stops every server, and starts the first one without the others in its list."""
        for member in reversed(self.members):
            member.run("systemctl stop zookeeper")
        self.members[0].run(f"sed -i '/^server.[23]/d' {CONFIG}; systemctl start zookeeper")
