"""What the test must know about a system. Each module in `recipes` has one subclass, named `System`."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager

from hosts import Host, check

AGENT = "--config /etc/quorate/agent/agent.toml"
SYSTEM_FILE = "/etc/quorate/agent/system-file.toml"


@contextmanager
def edited(host: Host, path: str, old: str, new: str) -> Iterator[None]:
    """Replaces text in a file for a while. The agent restarts if the file is one of Quorate's."""

    def save(text: str) -> None:
        host.path(path).write_text(text)
        if "quorate" in path:
            host.run("systemctl daemon-reload; systemctl restart quorate-agent")

    original = host.path(path).read_text()
    check(old in original, f"{path} on {host.name} does not contain {old}")
    try:
        save(original.replace(old, new))
        yield
    finally:
        save(original)


@contextmanager
def drop_in(host: Host, unit: str, name: str, lines: str) -> Iterator[None]:
    """Gives the unit further lines for a while."""
    path = f"/etc/systemd/system/{unit}.d/{name}.conf"
    host.put(path, f"[Service]\n{lines}\n")
    host.run("systemctl daemon-reload")
    yield
    host.run(f"rm {path}; systemctl daemon-reload")


class Recipe(ABC):
    """Keeps its state on the hosts, because a resumed test creates it anew."""

    unit: str
    """The member's systemd unit."""
    port: int
    """The port for `init --members`."""
    init: str
    """The other flags of `quorate init` that describe the system, as shell words."""
    settings: tuple[str, ...]
    """The member's configuration files and folders."""
    data: tuple[str, ...]
    """The directories that the member writes."""
    packages = ""
    """A folder of unpacked packages among the programs, whose /usr the members' hosts get."""
    gets_new_host = False
    """Whether a new host replaces one of the lost ones. `install` must then also create the agent's login."""
    fails_over = False
    """Whether the outage is the loss of the primary, and not of the quorum."""

    def __init__(self, members: list[Host], admin: Host) -> None:
        self.members = members
        self.admin = admin

    @abstractmethod
    def install(self, host: Host) -> None:
        """Installs and configures a member, without starting it."""

    @abstractmethod
    def found(self) -> None:
        """Starts the cluster, and creates its logins and whatever `write` needs."""

    @abstractmethod
    def write(self, member: Host, key: int) -> None:
        """Writes through that member with a client's login. Raises `Failed` or `OSError` unless it is acknowledged."""

    @abstractmethod
    def keys(self, member: Host) -> set[int]:
        """Returns the keys that the member holds."""

    @abstractmethod
    def own_procedure(self) -> None:
        """Runs a recovery from the system's manual, which a gate would refuse. The first member takes writes afterwards."""

    def leader(self) -> Host:
        """Returns the member that leads."""
        return self.members[0]

    def prepare_agent(self, host: Host) -> None:
        """Takes the steps that the manual lists between `quorate up --no-start` and the agent's start."""
        return

    def faults(self, host: Host) -> Iterator[str]:
        """Makes mistakes on a watched follower. Yields a pattern that must name each one, and then corrects it.

        `doctor` must print it, or a refusal of `system arm` if the pattern begins with `arm:`.
        """
        return iter(())

    def changes(self, host: Host) -> Iterator[str]:
        """Changes the set-up of an armed follower. Yields a pattern for each change that cannot just apply."""
        with drop_in(host, self.unit, "zz", "ExecStart=\nExecStart=/bin/sh -c 'exec sleep 9'"):
            yield "zz.conf bypasses its gate"

    def prepare_rejoin(self, host: Host) -> None:
        """Takes the steps that the manual lists for a lost host that has returned."""
        return
