"""Hosts in namespaces, on one bridge without a way out. Their state is in the current directory."""

import os
import shlex
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "LANG": "C.UTF-8"}
BRIDGE = "10.0.0.254"
BASH = ["bash", "-euo", "pipefail", "-c"]
NEW_KEY = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365"
Value = TypeVar("Value")


class Failed(Exception):
    """A command or a check has failed."""


def check(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


def eventually(what: str, attempt: Callable[[], Value | None], seconds: float = 180) -> Value:
    deadline, cause = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if value := attempt():
                return value
        except (Failed, OSError) as error:
            cause = str(error)
        time.sleep(1)
    raise Failed(f"gave up waiting: {what}\n{cause}")


def execute(words: list[str], label: str, stdin: str = "", timeout: float = 300) -> str:
    limited = ["timeout", "--kill-after=5", str(timeout), *words]
    done = subprocess.run(
        limited, input=stdin, capture_output=True, text=True, errors="replace", env=ENVIRONMENT, check=False
    )
    check(done.returncode == 0, f"{label}\nexited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def shell(script: str) -> str:
    return execute([*BASH, script], script)


@dataclass(frozen=True)
class Host:
    name: str
    address: str

    @property
    def pid(self) -> int:
        return int(Path(self.name, "pid").read_text())

    def is_on(self) -> bool:
        return Path(self.name, "pid").exists()

    def path(self, path: str) -> Path:
        return Path(f"/proc/{self.pid}/root{path}")

    def boot(self, packages: str = "") -> None:
        folder = Path(self.name).resolve()
        folder.mkdir(exist_ok=True)
        if packages:
            (folder / "packages").symlink_to(Path("programs", packages).resolve(strict=True))
        (folder / "enter").write_text(
            f'#!/bin/sh\nread -r pid < {shlex.quote(str(folder))}/pid && exec nsenter --all --target "$pid" "$@"\n'
        )
        (folder / "enter").chmod(0o755)
        boot = [Path(__file__).with_name("boot"), folder, Path("binary").resolve(), Path("programs").resolve()]
        shell(f"""
            ip netns add {self.name}
            ip link add name {self.name} type veth peer name eth0 netns {self.name}
            ip link set dev {self.name} master hosts up
            ip -n {self.name} address add {self.address}/24 dev eth0
            ip -n {self.name} link set eth0 address 02:00:00:00:00:{int(self.address.split(".")[3]):02x} up
            ip -n {self.name} link set lo up
            setsid --fork nsenter --net=/run/netns/{self.name} unshare --mount --uts --ipc --pid --fork \
                {shlex.join(map(str, boot))} < /dev/null &>> {self.name}/console
        """)
        eventually(f"{self.name} boots", lambda: self.path("/run/systemd/fake").exists(), 60)

    def power_off(self) -> None:
        """Cuts the link first, so that no peer sees a connection close. Unsynced writes survive."""
        shell(f"ip link delete dev {self.name}; ip netns delete {self.name}")
        os.kill(self.pid, signal.SIGKILL)
        eventually(f"{self.name} is off", lambda: not Path(f"/proc/{self.pid}").exists())
        Path(self.name, "pid").unlink()

    def words(self, script: str, user: str) -> list[str]:
        login = ["env", "--chdir=/root", "HOME=/root"] if user == "root" else ["runuser", "-u", user, "--"]
        return [f"{self.name}/enter", *login, *BASH, script]

    def run(self, script: str, user: str = "root", stdin: str = "", timeout: float = 300) -> str:
        return execute(self.words(script, user), f"{self.name}$ {script}", stdin, timeout)

    def show(self, script: str, user: str = "root") -> str:
        """Runs a step of the manual, and prints it with its output as that appears."""
        print(f"{time.strftime('%T')} {self.name}$ {script}")
        output = ""
        with self.spawn(f"timeout 900 {shlex.join([*BASH, script])} < /dev/null 2>&1", user) as process:
            for line in process.stdout or ():
                print("   ", line, end="")
                output += line
        check(process.returncode == 0, f"{self.name}$ {script}\nexited with {process.returncode}")
        return output

    def spawn(self, script: str, user: str = "root") -> "subprocess.Popen[str]":
        return subprocess.Popen(
            self.words(script, user), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT
        )

    def succeeds(self, script: str, user: str = "root") -> bool:
        try:
            self.run(script, user)
        except Failed:
            return False
        return True

    def put(self, path: str, text: str, owner: str = "root", mode: int = 0o644) -> None:
        self.run(f"install -D -o {owner} -g $(id -g {owner}) -m {mode:o} /dev/stdin {shlex.quote(path)}", stdin=text)

    def send(self, path: str, to: "Host") -> None:
        """Copies a file or folder from root's home to that on another host."""
        shell(f"cp -a {self.path('/root')}/{path} {to.path('/root')}")

    def certificate(
        self, folder: str, name: str, owner: str = "root", subject: str | None = None, names: tuple[str, ...] = ()
    ) -> None:
        """Writes `ca.pem`, and `NAME.pem` and `NAME.key` for both ends of a connection."""
        known_as = ",".join(f"DNS:{it}" for it in (self.name, "localhost", *names))
        pair = shell(f"""{NEW_KEY} -keyout - -CA ca.pem -CAkey ca.key -subj {shlex.quote(subject or f"/CN={self.name}")} \
            -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
            -addext subjectAltName={known_as},IP:{self.address},IP:127.0.0.1""")
        key, begin, rest = pair.partition("-----BEGIN CERTIFICATE")
        self.put(f"{folder}/ca.pem", Path("ca.pem").read_text())
        self.put(f"{folder}/{name}.pem", begin + rest, owner)
        self.put(f"{folder}/{name}.key", key, owner, 0o600)


def create_network(hosts: list[Host]) -> None:
    Path("hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{it.address} {it.name}\n" for it in hosts))
    shell(f"""
        mount --mkdir -t tmpfs tmpfs /run/netns
        ip link set lo up
        ip link add hosts address 02:00:00:00:00:fe up type bridge
        ip address add {BRIDGE}/24 dev hosts
        {NEW_KEY} -keyout ca.key -out ca.pem -subj /CN=authority -addext keyUsage=keyCertSign
    """)
