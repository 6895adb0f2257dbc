"""The stages of an adoption, as docs/how-to/watch-a-cluster.md describes it."""

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from client import Client
from hosts import Failed, Host, check, create_network, eventually
from recipe import AGENT, Recipe

MEMBERS = [Host(f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3)]
COORDINATORS = [Host(f"q{n}", f"10.0.0.1{n}") for n in (1, 2, 3)]
ADMIN = Host("admin", "10.0.0.20")
STAGES = [
    "cluster",
    "watch",
    "maintain",
    "faults",
    "arm",
    "ready",
    "change",
    "outage",
    "recover",
    "boot",
    "grow",
    "join",
    "disarm",
    "own",
]

QUORATE = "QUORATE_CONFIG=prod/config.toml quorate"
POLKIT_RULES = "/etc/polkit-1/rules.d"
KEYS = "--key prod/operators/ana/key.pem --key prod/operators/ben/key.pem"
DECLARE = f"{QUORATE} declare-dead db {KEYS} --key prod/operators/chen/key.pem --confirm=db --wait=5m"


def ask(command: str) -> dict[str, Any]:
    """Returns a report. Its verdict also sets the exit code."""
    return dict(json.loads(ADMIN.run(f"{{ {QUORATE} {command} -o json || true; }} | grep .")))


def participants() -> list[Host]:
    names = [it["member"] for it in ask("status").get("conditions", []) if it["condition"] == "participating"]
    return [host for host in MEMBERS if host.name in names]


def await_health() -> None:
    eventually("all members participate", lambda: participants() == MEMBERS)


def await_advice(operation: str, host: Host) -> None:
    def is_advised() -> bool:
        steps = [step for it in ask("status").get("recovery", []) for step in it.get("next", [])]
        return any((it.get("operation"), it.get("member")) == (operation, host.name) for it in steps)

    eventually(f"status advises {operation} for {host.name}", is_advised)


def complaints() -> list[dict[str, Any]]:
    report = ask("doctor")
    check("findings" in report, str(report))
    return [it for it in report["findings"] if it["result"] != "passed"]


def named_by_doctor(pattern: str) -> list[str]:
    lines = ["{result} {check} {subject}: {message}".format_map(it) for it in complaints()]
    return [line for line in lines if re.search(pattern, line)]


def unit_property(host: Host, unit: str, name: str) -> str:
    return host.run(f"systemctl show --value --property {name} {unit}").strip()


def fingerprint(host: Host, paths: tuple[str, ...]) -> set[str]:
    return set(host.run(f"find {' '.join(paths)} -printf '%p %u %m %T@\\n' -type f -exec cksum {{}} +").splitlines())


def check_confinement(host: Host, unit: str, read_only: tuple[str, ...]) -> None:
    """Asks the kernel, so that a fake that applied nothing would not pass."""
    pid = unit_property(host, unit, "MainPID")
    status = host.run(f"cat /proc/{pid}/status")
    for line in (r"Uid:\s[1-9]", r"CapBnd:\s0+\n", r"NoNewPrivs:\s1", r"Seccomp:\s2"):
        check(re.search(line, status), f"{unit} on {host.name} does not match {line}:\n{status}")
    for path in read_only:
        host.run(f"test -e /proc/{pid}/root{path} -a ! -w /proc/{pid}/root{path}")


def check_unchanged(host: Host, folder: str) -> None:
    before = unit_property(host, "quorate-agent", "MainPID")
    report = json.loads(host.run(f"quorate up {folder} -o json"))
    check(not report["changed"], f"a second installation on {host.name} has changed {report['changes']}")
    check(before == unit_property(host, "quorate-agent", "MainPID"), f"the agent of {host.name} was restarted")


class Adoption:
    def __init__(self, system: Recipe) -> None:
        self.system = system
        self.client = Client(system)

    def follower(self) -> Host:
        leader = self.system.leader()
        return [it for it in MEMBERS if it != leader][-1]

    def installation(self) -> set[str]:
        """Describes the members' processes, units and configuration."""
        unit = self.system.unit
        return {
            f"{host.name}: {line}"
            for host in MEMBERS
            for line in (
                unit_property(host, unit, "MainPID"),
                host.run(f"systemctl cat {unit}"),
                *fingerprint(host, self.system.settings),
            )
        }

    def check_only_watched(self, host: Host) -> None:
        """The member has no gate, and its agent may neither write its files nor manage its unit."""
        unit = self.system.unit
        check("quorate" not in host.run(f"systemctl cat {unit}"), f"{unit} on {host.name} depends on Quorate")
        check_confinement(host, "quorate-agent", self.system.settings + self.system.data)
        agent = unit_property(host, "quorate-agent", "MainPID")
        question = f"pkcheck --action-id org.freedesktop.systemd1.manage-units --process {agent} --detail unit {unit}"
        check("requires authentication" in host.run(f"! {question} 2>&1"), f"polkit on {host.name} has not answered")

    def install_member(self, host: Host) -> None:
        self.system.install(host)
        host.run(f"systemctl daemon-reload; systemctl enable {self.system.unit}")

    def cluster(self) -> None:
        hosts = [*MEMBERS, *COORDINATORS, ADMIN]
        create_network(hosts)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it: it.boot(self.system.packages if it in MEMBERS else ""), hosts))
        for host in MEMBERS:
            self.install_member(host)
        self.system.found()
        self.client.thread.start()
        self.client.verify(MEMBERS)

    def watch(self) -> None:
        """Watching fails no write, restarts no member, and cannot write a member's files."""
        system = self.system
        self.client.verify(MEMBERS)
        before = self.installation()
        self.client.failures.clear()
        members = ",".join(f"{it.name}={it.name}:{system.port}" for it in MEMBERS)
        ADMIN.show(
            f"quorate init prod --watch --network example.org/prod --cluster db --hosts q1,q2,q3 --members {members} {system.init}"
        )
        for number, host in enumerate(COORDINATORS, 1):
            ADMIN.send(f"prod/coordinator-{number}", host)
            host.show(f"quorate up coordinator-{number}")
            check_confinement(host, "quorate-coordinator", ("/etc/quorate",))
        for host in MEMBERS:
            ADMIN.send(f"prod/agent-{host.name}", host)
            host.show(f"quorate up --no-start agent-{host.name}")
            system.prepare_agent(host)
            host.show("quorate up /etc/quorate/agent")
            check_unchanged(host, f"agent-{host.name}")
            self.check_only_watched(host)
        await_health()
        ADMIN.show(f"{QUORATE} status; {QUORATE} doctor")
        check(any(it.get("notTried") for it in complaints()), "doctor does not say that the recovery was not tried")
        self.client.verify(MEMBERS)
        check(not self.client.failures, f"writes failed while Quorate watched: {self.client.failures}")
        changed = before ^ self.installation()
        check(not changed, f"watching changed {changed}")

    def maintain(self) -> None:
        """A watched member that an operator has stopped stays stopped, with its files as they were."""
        host, system = self.follower(), self.system
        host.show(f"systemctl stop {system.unit}; touch {system.data[0]}/being-copied")
        before = fingerprint(host, system.data)
        eventually(f"status misses {host.name}", lambda: host not in participants())
        ADMIN.show(f"{QUORATE} doctor > /dev/null || true; {QUORATE} status")
        self.client.verify([it for it in MEMBERS if it != host])
        changed = before ^ fingerprint(host, system.data)
        check(not changed, f"watching changed {changed}")
        check(unit_property(host, system.unit, "MainPID") == "0", f"{host.name} was started")
        host.show(f"rm {system.data[0]}/being-copied; systemctl start {system.unit}")
        await_health()

    def faults(self) -> None:
        host = self.follower()
        for pattern in self.system.faults(host):
            if pattern.startswith("arm:"):
                refusal = host.show(f"! quorate system arm {AGENT}")
                check(re.search(pattern.removeprefix("arm:"), refusal), f"the refusal does not match {pattern}")
                self.check_only_watched(host)
                await_health()
            else:
                print(*eventually(f"doctor names {pattern}", partial(named_by_doctor, pattern), 90), sep="\n")
        await_health()

    def arm(self) -> None:
        for host in MEMBERS:
            is_primary = self.system.fails_over and host == self.system.leader()
            host.show(f"quorate system arm {AGENT} --start-timeout 3m" + " --accept-downtime" * is_primary)
            await_health()
        ADMIN.show(f"{QUORATE} system arm {KEYS} --confirm=example.org/prod")
        self.client.verify(MEMBERS)

    def ready(self) -> None:
        """Nothing fails, every recovery was tried, and the agents lack no right."""

        def is_ready() -> bool:
            open_ones = [
                it
                for it in complaints()
                if it["result"] != "warning" or it.get("notTried") or it["check"] in ("rights", "gate", "fence")
            ]
            check(not open_ones, json.dumps(open_ones, indent=1))
            return True

        eventually("doctor is satisfied", is_ready, 90)
        ADMIN.show(f"{QUORATE} doctor")

    def change(self) -> None:
        """A change of a follower's unit applies from its next start, or `status --check` and `doctor` name it."""
        host = self.follower()
        check_unchanged(host, "/etc/quorate/agent")
        # The host has no client configuration.
        host.run("quorate status --check")
        check("sudo" in host.run("! quorate status 2>&1", "nobody"), "status does not say who can ask")
        for pattern in self.system.changes(host):
            status = f"! {QUORATE} status --check > said && grep -E {shlex.quote(pattern)} said"
            print(eventually(f"status names {pattern}", partial(ADMIN.run, status), 90))
            print(*eventually(f"doctor names {pattern}", partial(named_by_doctor, f"^failed .*{pattern}"), 90))
        eventually("status is satisfied", lambda: ADMIN.succeeds(f"{QUORATE} status --check"), 90)
        check_unchanged(host, "/etc/quorate/agent")
        self.client.verify(MEMBERS)

    def outage(self) -> None:
        """The client goes on writing. Of a quorum, the leader survives, because only it must have every write."""
        leader = self.system.leader()
        lost = [leader] if self.system.fails_over else [it for it in MEMBERS if it != leader]
        print("Powering off", *(it.name for it in lost))
        with ThreadPoolExecutor() as pool:
            list(pool.map(Host.power_off, lost))

    def recover(self) -> None:
        left = [it for it in MEMBERS if it.is_on()]
        if self.system.fails_over:
            eventually(
                "the failover is effective",
                lambda: re.search(r"\beffective +failover", ADMIN.run(f"{QUORATE} decision list")),
                300,
            )
            ADMIN.show(f"{QUORATE} decision list")
        else:
            await_advice("declare", left[0])
            ADMIN.show(f"{DECLARE} --stays-off {','.join(it.name for it in MEMBERS if it not in left)}")
        self.client.verify(left)

    def boot(self) -> None:
        """The lost hosts return with their old data, and their gates keep the members stopped."""
        lost = [it for it in MEMBERS if not it.is_on()]
        if self.system.gets_new_host:
            lost.pop()
        for host in lost:
            host.boot()
        for host in lost:
            # With its right to stop the unit, the agent could cancel every start before the gate refuses it.
            host.run(f"mkdir rules; mv {POLKIT_RULES}/50-quorate-* rules")
            eventually(f"the gate of {host.name} refuses", partial(self.is_refused, host))
            host.run(f"mv rules/* {POLKIT_RULES}; rmdir rules")
            host.show(f"tail -n 3 /var/log/units/{self.system.unit}")

    def is_refused(self, host: Host) -> bool:
        listens = host.run(f"ss --no-header --listening --tcp sport = {self.system.port}")
        if listens:
            raise AssertionError(f"{host.name} has started on its old data")
        if unit_property(host, self.system.unit, "Result") != "success":
            return True
        # The agent may have cancelled the start before the gate could refuse it.
        host.run(f"systemctl start --no-block {self.system.unit}")
        return False

    def grow(self) -> None:
        running, present = participants(), [it for it in MEMBERS if it.is_on()]
        for host in (it for it in present if it not in running):
            self.system.prepare_rejoin(host)
            if self.system.fails_over:
                action = f"unisolate-member member:{host.name} --executor {host.name}"
                ADMIN.show(f"{QUORATE} proposal create {action} --reason repaired --approve --confirm --wait")
            else:
                await_advice("rejoin", host)
        if not self.system.fails_over:
            ADMIN.show(DECLARE)
        self.client.verify(present)

    def join(self) -> None:
        """A new host at a lost one's address joins with `quorate up`, which also installs the agent."""
        for host in (it for it in MEMBERS if not it.is_on()):
            Path(host.name).rename(f"{host.name}.lost")
            host.boot(self.system.packages)
            self.install_member(host)
            host.run(f"cat > quorate.toml << 'END'\n{ADMIN.run('cat prod/quorate.toml')}\nEND")
            with ThreadPoolExecutor() as pool:
                joined = pool.submit(host.show, f"quorate up --host {host.name} --wait 2>&1 | tee joining")
                find = r"grep 'fingerprint = ' joining | grep -o 'sha256:[0-9a-f]*'"
                ADMIN.show(f"{DECLARE} --fingerprint {eventually('a fingerprint', partial(host.run, find)).strip()}")
                joined.result()
            check_confinement(host, "quorate-agent", self.system.settings)
        await_health()
        lacking = named_by_doctor(r"^\w+ (rights|gate) ")
        check(not lacking, str(lacking))
        self.client.verify(MEMBERS)

    def disarm(self) -> None:
        """No member restarts, and each unit has its own command again."""
        unit = self.system.unit
        ADMIN.show(f"{QUORATE} system disarm {KEYS} --confirm=example.org/prod")
        for host in MEMBERS:
            before = unit_property(host, unit, "MainPID")
            host.show(f"quorate system disarm {AGENT}")
            check(before == unit_property(host, unit, "MainPID") != "0", f"disarming restarted {host.name}")
            self.check_only_watched(host)
        self.client.verify(MEMBERS)
        for host in MEMBERS:
            host.run("systemctl disable --now quorate-agent; umount --lazy /usr/bin/quorate")
        for host in COORDINATORS:
            host.power_off()

    def own(self) -> None:
        self.system.own_procedure()
        self.client.verify(MEMBERS[:1])


def describe_failure() -> None:
    try:
        ADMIN.show(f"test ! -e prod || {QUORATE} status")
    except (Failed, OSError) as error:
        print(error)
