"""The stages of "Ansible" in docs/how-to/install.md: set a cluster up, arm it, add a sink and replace a host."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import Client
from hosts import Host, check, create_network, eventually, execute
from recipe import Recipe
from stages import ADMIN, MEMBERS, check_confinement, unit_property

STAGES = ["cluster", "watch", "arm", "sink", "replace"]

PLAYBOOK = Path(__file__).resolve().parents[2] / "deploy/ansible/quorate.yml"
FILE = "/root/quorate.toml"
NETWORK = "example.org/prod"
OPERATORS = ("ana", "ben", "chen")
PAGES = "/var/lib/quorate/pages"
# Stands in for ssh, whose last two arguments are the host and the command.
SSH = '#!/bin/bash\nexec "${@: -2:1}/enter" env --chdir=/root HOME=/root sh -c "${@: -1}"\n'


def quorate(operator: str, command: str) -> str:
    """Each operator has a folder of their own."""
    return ADMIN.show(f"XDG_CONFIG_HOME=/root/{operator} quorate {command}")


def apply(*operators: str, options: str = "") -> None:
    for name in operators:
        quorate(name, f"apply --as {name} --confirm={NETWORK} --no-wait {options}")


def await_members(count: int) -> None:
    status = "XDG_CONFIG_HOME=/root/ana quorate status -o json || true"
    eventually(f"{count} members work", lambda: ADMIN.run(status).count('"condition": "participating"') == count)


def edit(old: str, new: str) -> None:
    text = ADMIN.path(FILE).read_text()
    check(old in text, f"the file lacks {old}:\n{text}")
    ADMIN.path(FILE).write_text(text.replace(old, new))


class Fleet:
    def __init__(self, system: Recipe, ansible: Path) -> None:
        self.system = system
        self.ansible = ansible
        self.client = Client(system)

    def play(self, *options: str) -> tuple[str, set[str]]:
        """Runs the playbook. Returns its output, and the hosts that it has changed."""
        Path("quorate.toml").write_text(ADMIN.path(FILE).read_text())
        words = ["env", f"ANSIBLE_HOME={Path.cwd()}/ansible", f"HOME={Path.cwd()}", str(self.ansible)]
        words += ["-i", "inventory", "-e", f"quorate_file={Path.cwd()}/quorate.toml", *options, str(PLAYBOOK)]
        output = execute(words, "ansible-playbook", timeout=900)
        print(output)
        return output, set(re.findall(r"^(\w+) +: ok=\d+ +changed=[1-9]", output, re.MULTILINE))

    def processes(self, *units: str) -> list[str]:
        return [unit_property(host, unit, "MainPID") for host in MEMBERS for unit in units]

    def check_settled(self) -> None:
        """A second run changes nothing, restarts nothing and fails no write."""
        self.client.verify(MEMBERS)
        self.client.failures.clear()
        units = (self.system.unit, "quorate-agent", "quorate-coordinator")
        before = self.processes(*units)
        output, changed = self.play()
        check(not changed and "waitingFor" not in output, f"the second run has changed {changed}, or waits")
        for name in OPERATORS[:2]:
            check('"changed": false' in quorate(name, f"apply --as {name} -o json"), f"{name}'s apply has changed")
        self.client.verify(MEMBERS)
        check(self.processes(*units) == before, "the second run has restarted a process")
        check(not self.client.failures, f"writes failed during the second run: {self.client.failures}")

    def admit(self, hosts: list[Host]) -> None:
        """The operators compare the fingerprints that Ansible shows, and the hosts then complete themselves."""
        output, _ = self.play()
        fingerprints = re.findall(r'"fingerprint": "(sha256:\w+)"', output)
        check(len(fingerprints) == len(hosts), "not exactly the new hosts wait")
        waiting = [host for host in self.play()[1] if host in [it.name for it in hosts]]
        check(not waiting, f"the second run has changed the waiting hosts {waiting}")
        apply("ana", "ben", options=f"--fingerprint {','.join(fingerprints)}")
        for host in hosts:
            unit = host.path("/etc/systemd/system/quorate-up.service")
            eventually(f"{host.name} completes itself", lambda: not unit.exists())  # noqa: B023 (It is called at once.)
            check_confinement(host, "quorate-agent", self.system.settings)
            check_confinement(host, "quorate-coordinator", ("/etc/quorate",))

    def install_member(self, host: Host) -> None:
        self.system.install(host)
        host.run(f"systemctl daemon-reload; systemctl enable {self.system.unit}")

    def cluster(self) -> None:
        hosts = [*MEMBERS, ADMIN]
        create_network(hosts)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it: it.boot(self.system.packages if it in MEMBERS else ""), hosts))
        for host in MEMBERS:
            self.install_member(host)
        self.system.found()
        self.client.thread.start()
        Path("ssh").write_text(SSH.replace('"${@: -2:1}', f'"{Path.cwd()}/${{@: -2:1}}'))
        Path("ssh").chmod(0o755)
        Path("inventory").write_text(
            "".join(f"{host.name}\n" for host in MEMBERS)
            + f"[all:vars]\nansible_user=root\nansible_ssh_executable={Path.cwd()}/ssh\nansible_pipelining=true\n"
            + "ansible_ssh_transfer_method=piped\nansible_python_interpreter=/usr/bin/python3\n"
        )

    def watch(self) -> None:
        self.client.verify(MEMBERS)
        self.client.failures.clear()
        before = self.processes(self.system.unit)
        members = ",".join(f"{it.name}={it.name}:{self.system.port}" for it in MEMBERS)
        flags = f"--network {NETWORK} --cluster db --hosts n1,n2,n3 --members {members} {self.system.init}"
        quorate("ana", f"init --as ana --watch {flags}")
        for name in OPERATORS[1:]:
            quorate(name, f"apply --as {name} --no-wait")
        self.admit(MEMBERS)

        def certify_all() -> bool:
            apply(*OPERATORS)
            return True

        eventually("each operator has a certificate", certify_all)
        await_members(3)
        check(self.processes(self.system.unit) == before, "watching has restarted a member")
        check(not self.client.failures, f"writes failed while Quorate was set up: {self.client.failures}")
        self.check_settled()

    def arm(self) -> None:
        edit("armed = false", "armed = true")
        self.play()
        for host in MEMBERS:
            check("quorate gate" in host.run(f"systemctl cat {self.system.unit}"), f"{host.name} has no gate")
        apply("ana", "ben")
        self.check_settled()

    def sink(self) -> None:
        with ADMIN.path(FILE).open("a") as file:
            file.write(f'\n[sink.script]\ntype = "exec"\ncommand = ["/bin/sh", "-c", "cat >> {PAGES}"]\n')
        before = self.processes(self.system.unit, "quorate-agent")
        check(len(self.play("--check")[1]) == 3, "the check mode misses the new file")
        self.play()
        quorate("ana", "notify test")
        check(any(host.path(PAGES).exists() for host in MEMBERS), "nobody was paged")
        check(self.processes(self.system.unit, "quorate-agent") == before, "a sink has restarted an agent or member")
        check(not self.client.failures, f"writes failed while the sink was added: {self.client.failures}")
        self.check_settled()

    def replace(self) -> None:
        leader = self.system.leader()
        host = [it for it in MEMBERS if it != leader][-1]
        host.power_off()
        Path(host.name).rename(f"{host.name}.lost")
        host.boot(self.system.packages)
        self.install_member(host)
        self.admit([host])
        rejoin = f"proposal create rejoin member:{host.name} --reason 'new host' --approve --confirm=db"
        opened = eventually("a rejoin is proposed", lambda: quorate("ana", f"{rejoin} --expect-answering 2 -o json"))
        proposal = re.findall(r'"id": *"([^"]+)', opened)[0]
        quorate("ben", f"vote approve {proposal} --confirm=db --expect-answering 2")
        await_members(3)
        # The other agents' settings name the new coordinator.
        self.play()
        self.check_settled()
