"""Loads the system call filters that a unit asks for."""

import errno
import mmap
import os
import socket
import stat
import subprocess
from functools import cache

from seccomp import (  # type: ignore[import-not-found]
    ALLOW,
    EQ,
    ERRNO,
    KILL_PROCESS,
    MASKED_EQ,
    Arch,
    Arg,
    Attr,
    SyscallFilter,
    resolve_syscall,
)
from unit import Unit

DENIED_BY = {
    "PrivateDevices": "@raw-io",
    "ProtectClock": "@clock",
    "ProtectHostname": "sethostname setdomainname",
    "ProtectKernelModules": "@module",
    "ProtectKernelLogs": "syslog",
    "RestrictNamespaces": "setns",
    "LockPersonality": "personality",
}
NAMESPACE_FLAGS = [1 << bit for bit in (17, 25, 26, 27, 28, 29, 30)]
MODE_ARGUMENTS = {"chmod": 1, "fchmod": 1, "fchmodat": 2, "mkdir": 1, "mkdirat": 2, "creat": 1}


@cache
def groups() -> dict[str, list[str]]:
    """Asks the real systemd what each group contains."""
    listed = subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True, check=True).stdout
    blocks = [
        [line.strip() for line in block.splitlines() if line and "#" not in line] for block in listed.split("\n\n")
    ]
    return {block[0]: block[1:] for block in blocks if block}


def calls(names: list[str]) -> set[str]:
    known = {name for name in names if resolve_syscall(Arch.NATIVE, name) >= 0}
    return known.union(*(calls(groups()[name]) for name in names if name[0] == "@"))


def restrictions(unit: Unit) -> SyscallFilter:
    rules = SyscallFilter(ALLOW)
    denied = ERRNO(errno.EPERM)

    def deny_bits(call: str, argument: int, bits: int) -> None:
        rules.add_rule(denied, call, Arg(argument, MASKED_EQ, bits, bits))

    for call in calls([name for key, names in DENIED_BY.items() if unit.has(key) for name in names.split()]):
        rules.add_rule(denied, call)
    if families := {getattr(socket, name) for name in unit.words("RestrictAddressFamilies")}:
        for family in set(range(64)) - families:
            rules.add_rule(ERRNO(errno.EAFNOSUPPORT), "socket", Arg(0, EQ, family))
    if unit.has("RestrictNamespaces"):
        rules.add_rule(ERRNO(errno.ENOSYS), "clone3")
        for flag in NAMESPACE_FLAGS:
            deny_bits("clone", 0, flag)
            deny_bits("unshare", 0, flag)
    if unit.has("RestrictSUIDSGID"):
        rules.add_rule(ERRNO(errno.ENOSYS), "openat2")
        for call, argument in MODE_ARGUMENTS.items():
            deny_bits(call, argument, stat.S_ISUID)
            deny_bits(call, argument, stat.S_ISGID)
    if unit.has("RestrictRealtime"):
        for policy in (os.SCHED_FIFO, os.SCHED_RR):
            rules.add_rule(denied, "sched_setscheduler", Arg(1, EQ, policy))
    if unit.has("MemoryDenyWriteExecute"):
        deny_bits("mmap", 2, mmap.PROT_WRITE | mmap.PROT_EXEC)
        deny_bits("mprotect", 2, mmap.PROT_EXEC)
    # It is loaded while the process is still root.
    rules.set_attr(Attr.CTL_NNP, 0)
    return rules


def allow_list(unit: Unit) -> SyscallFilter | None:
    # A filter of libseccomp admits no other architecture.
    unit.choice("SystemCallArchitectures", "native")
    lines = unit.values.get("SystemCallFilter")
    if not lines:
        return None
    allowed = calls(["@known" if lines[0][0] == "~" else "@default"])
    for line in lines:
        named = calls(line.lstrip("~").split())
        allowed = allowed - named if line[0] == "~" else allowed | named
    number = unit.text("SystemCallErrorNumber")
    refusal = ERRNO(getattr(errno, number)) if number else KILL_PROCESS
    rules = SyscallFilter(ERRNO(errno.ENOSYS))
    for call in calls(["@known"]) | allowed:
        rules.add_rule(ALLOW if call in allowed else refusal, call)
    return rules
