"""Reads a service's unit file and drop-ins, as systemd.unit(5) and systemd.service(5) describe them."""

import re
import shlex
import socket
from dataclasses import dataclass
from pathlib import Path

FOLDERS = [Path(top, "systemd/system") for top in ("/etc", "/run", "/usr/lib")]

APPLIED = """
    Wants Requires After WantedBy AssertPathExists ConditionPathExists ConditionFileNotEmpty
    Type PIDFile ExecCondition ExecStartPre ExecStart ExecStartPost ExecReload ExecStop ExecStopPost
    Restart RestartSec RestartPreventExitStatus SuccessExitStatus TimeoutSec TimeoutStartSec TimeoutStopSec WatchdogSec
    KillMode KillSignal SendSIGKILL NotifyAccess Environment EnvironmentFile UnsetEnvironment WorkingDirectory UMask
    StateDirectory StateDirectoryMode RuntimeDirectory RuntimeDirectoryMode LogsDirectory LogsDirectoryMode
    User Group SupplementaryGroups PermissionsStartOnly NoNewPrivileges CapabilityBoundingSet AmbientCapabilities
    ProtectSystem ProtectHome ReadWritePaths ReadOnlyPaths PrivateTmp PrivateDevices PrivateUsers PrivateNetwork
    ProtectProc ProcSubset ProtectClock ProtectHostname ProtectKernelTunables ProtectKernelModules ProtectKernelLogs
    RestrictAddressFamilies RestrictNamespaces RestrictRealtime RestrictSUIDSGID LockPersonality MemoryDenyWriteExecute
    SystemCallFilter SystemCallErrorNumber SystemCallArchitectures
    LimitNOFILE LimitCORE LimitMEMLOCK LimitNPROC LimitFSIZE LimitCPU LimitAS
"""
# The hosts have no control groups, targets, mount units or journal, and starts have no rate limit.
IGNORED = """
    Description Documentation Alias SyslogIdentifier DefaultDependencies Before Conflicts PartOf ReloadPropagatedFrom
    RequiresMountsFor StartLimitIntervalSec Slice CPUWeight IOWeight IOSchedulingClass IOSchedulingPriority MemoryLow
    MemoryMax TasksMax TasksAccounting OOMPolicy OOMScoreAdjust DevicePolicy ProtectControlGroups KeyringMode RemoveIPC
"""


class Refused(Exception):
    """The unit is wrong, or needs something that this fake lacks."""


@dataclass
class Command:
    prefix: str
    words: list[str]

    def expand(self, variables: dict[str, str]) -> list[str]:
        words = []
        for word in self.words:
            if re.fullmatch(r"\$\w+", word):
                words += shlex.split(variables.get(word[1:], ""))
            else:
                words.append(re.sub(r"\$\$|\$\{(\w+)\}", lambda it: variables.get(it[1], "") if it[1] else "$", word))
        return words


def files_of(name: str) -> list[Path]:
    names = (name, re.sub(r"@.*", "@.service", name))
    main = [folder / it for it in names for folder in FOLDERS if (folder / it).exists()]
    drop_ins = {
        file.name: file for it in names[::-1] for folder in FOLDERS[::-1] for file in folder.glob(f"{it}.d/*.conf")
    }
    return main and [main[0], *(drop_ins[it] for it in sorted(drop_ins))]


@dataclass
class Unit:
    values: dict[str, list[str]]

    @staticmethod
    def load(name: str) -> "Unit":
        stem = name.removesuffix(".service")
        prefix, _, instance = stem.partition("@")
        specifiers = {"%": "%", "H": socket.gethostname(), "n": name, "N": stem, "p": prefix, "i": instance}
        specifiers["I"] = instance.replace("-", "/")
        values: dict[str, list[str]] = {}
        for file in files_of(name):
            text = re.sub(r"(?m)^\s*[#;].*\n?", "", file.read_text()).replace("\\\n", " ")
            for key, value in re.findall(r"(?m)^\s*([^\s=\[]+)[ \t]*=?(.*)", text):
                if key not in (APPLIED + IGNORED).split():
                    raise Refused(f"the fake systemd does not know {key}= in {file}; teach it that directive")
                value = re.sub(r"%(.)", lambda it: specifiers[it[1]], value.strip())
                values[key] = [*values.get(key, []), value] if value else []
        if not values:
            raise Refused(f"there is no unit {name}")
        return Unit(values)

    def text(self, key: str, default: str = "") -> str:
        return (self.values.get(key) or [default])[-1]

    def choice(self, key: str, *known: str) -> str:
        """Returns one of the known values, of which the first is the default."""
        value = self.text(key, known[0])
        value = {"true": "yes", "false": "no"}.get(value, value)
        if value not in known:
            raise Refused(f"the fake systemd does not know {key}={value}; teach it that value")
        return value

    def has(self, key: str) -> bool:
        return self.choice(key, "no", "yes") == "yes"

    def words(self, key: str) -> list[str]:
        return [word for value in self.values.get(key, []) for word in shlex.split(value)]

    def seconds(self, key: str, default: str) -> float | None:
        """Returns None for no limit."""
        value = self.text(key, default)
        number, scale = re.findall(r"([\d.]*)(.*)", "0" if value == "infinity" else value)[0]
        return float(number) * {"ms": 0.001, "": 1, "s": 1, "min": 60, "h": 3600}[scale] or None

    def timeout(self, of: str) -> float | None:
        return self.seconds(f"Timeout{of}Sec", self.text("TimeoutSec", "90"))

    def commands(self, key: str) -> list[Command]:
        parts = [re.findall(r"([-+!]*)(.*)", value)[0] for value in self.values.get(key, [])]
        return [Command(prefix, shlex.split(rest)) for prefix, rest in parts]

    def paths(self, key: str) -> list[Path]:
        """Leaves out an optional path that does not exist."""
        return [Path(it.lstrip("-")) for it in self.words(key) if it[0] != "-" or Path(it[1:]).exists()]

    def directories(self) -> dict[Path, str]:
        """Returns the directories that the manager creates, with their directives."""
        tops = {"StateDirectory": "/var/lib", "RuntimeDirectory": "/run", "LogsDirectory": "/var/log"}
        return {Path(top, name): key for key, top in tops.items() for name in self.words(key)}

    def environment(self) -> dict[str, str]:
        variables = dict(word.split("=", 1) for word in self.words("Environment"))
        for file in self.paths("EnvironmentFile"):
            for name, value in re.findall(r"(?m)^(\w+)=(.*)", file.read_text()):
                variables[name] = " ".join(shlex.split(value))
        return {name: value for name, value in variables.items() if name not in self.words("UnsetEnvironment")}
