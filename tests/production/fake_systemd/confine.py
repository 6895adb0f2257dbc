"""Gives the calling process the user, limits and view of the file system that systemd.exec(5) describes."""

import ctypes
import grp
import os
import pwd
import resource
import struct
from pathlib import Path

import calls
from unit import Unit

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS, CLONE_NEWUSER = 0x20000, 0x10000000
MS_BIND, MS_REC, MS_SLAVE = 0x1000, 0x4000, 0x80000
SYS_MOUNT_SETATTR, AT_RECURSIVE = 442, 0x8000
PR_SET_KEEPCAPS, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS, PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE = 8, 24, 38, 47, 2
CAPABILITY_VERSION = 0x20080522


def libc(name: str, *arguments: int | bytes) -> None:
    if getattr(LIBC, name)(*(ctypes.c_long(it) if isinstance(it, int) else it for it in arguments)) < 0:
        raise OSError(ctypes.get_errno(), f"{name}{arguments}: {os.strerror(ctypes.get_errno())}")


def mount(kind: str, path: str, options: str) -> None:
    libc("mount", kind.encode(), path.encode(), kind.encode(), 0, options.encode())


def restrict_files(unit: Unit) -> None:
    unit.choice("PrivateNetwork", "no")
    libc("unshare", CLONE_NEWNS)
    libc("mount", 0, b"/", 0, MS_REC | MS_SLAVE, 0)
    levels = {"no": [], "yes": ["/usr"], "full": ["/usr", "/etc"], "strict": ["/"]}
    read_only = levels[unit.choice("ProtectSystem", *levels)]
    # A host's /dev has only what PrivateDevices= leaves, and its /sys is read-only.
    writable = ["/dev", "/proc"]
    if (homes := unit.choice("ProtectHome", "no", "yes", "read-only")) != "no":
        for path in ("/home", "/root"):
            read_only.append(path)
            if homes == "yes":
                mount("tmpfs", path, "mode=0")
    if unit.has("PrivateTmp"):
        for path in ("/tmp", "/var/tmp"):
            writable.append(path)
            mount("tmpfs", path, "mode=1777")
    subset = ",subset=pid" if unit.choice("ProcSubset", "all", "pid") == "pid" else ""
    if subset or unit.text("ProtectProc"):
        mount("proc", "/proc", f"hidepid={unit.text('ProtectProc', 'off')}{subset}")
    if unit.has("ProtectKernelTunables") and not subset:
        read_only.append("/proc/sys")
    modes = {it.resolve(): False for it in (*map(Path, writable), *unit.directories(), *unit.paths("ReadWritePaths"))}
    modes |= {it.resolve(): True for it in (*map(Path, read_only), *unit.paths("ReadOnlyPaths"))}
    for place, is_read_only in sorted(modes.items()):
        # systemd drops an entry that repeats the one above it, so a rename between the two works.
        if next((modes[it] for it in place.parents if it in modes), False) == is_read_only:
            continue
        if not place.is_mount():
            libc("mount", bytes(place), bytes(place), 0, MS_BIND | MS_REC, 0)
        change = struct.pack("4Q", is_read_only, not is_read_only, 0, 0)
        libc("syscall", SYS_MOUNT_SETATTR, 0, bytes(place), AT_RECURSIVE, change, len(change))


def enter_user_namespace(uid: int, gid: int) -> None:
    """Only a process outside of the namespace may map both root and the user."""
    entered, announce = os.pipe()
    if (helper := os.fork()) == 0:
        os.read(entered, 1)
        for name, number in (("uid_map", uid), ("gid_map", gid)):
            Path(f"/proc/{os.getppid()}/{name}").write_text("".join(f"{it} {it} 1\n" for it in {0, number}))
        os._exit(0)
    libc("unshare", CLONE_NEWUSER)
    os.write(announce, b".")
    os.waitpid(helper, 0)


def capabilities(unit: Unit, key: str) -> set[int]:
    numbers, number = set(), ctypes.c_int()
    for name in unit.words(key):
        if ctypes.CDLL("libcap.so.2").cap_from_name(name.encode(), ctypes.byref(number)) < 0:
            raise ValueError(f"the fake systemd does not know {key}={name}")
        numbers.add(number.value)
    return numbers


def become(uid: int, gid: int, ambient: set[int]) -> None:
    libc("prctl", PR_SET_KEEPCAPS, bool(ambient), 0, 0, 0)
    os.setresgid(gid, gid, gid)
    os.setresuid(uid, uid, uid)
    if ambient:
        high, low = divmod(sum(1 << it for it in ambient), 1 << 32)
        libc("capset", struct.pack("2I", CAPABILITY_VERSION, 0), struct.pack("6I", low, low, low, high, high, high))
    for capability in ambient:
        libc("prctl", PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0)


def set_limits(unit: Unit) -> None:
    for key in unit.values:
        if key.startswith("Limit"):
            kind = getattr(resource, key.replace("Limit", "RLIMIT_"))
            wanted = int(unit.text(key).replace("infinity", "-1"))
            # The test may lack the right to raise a hard limit.
            limit = min((it for it in (wanted, resource.getrlimit(kind)[1]) if it >= 0), default=-1)
            resource.setrlimit(kind, (limit, limit))


def confine(unit: Unit, prefix: str) -> None:
    user = pwd.getpwnam(unit.text("User", "root"))
    gid = grp.getgrnam(unit.text("Group")).gr_gid if unit.text("Group") else user.pw_gid
    for directory, key in unit.directories().items():
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(int(unit.text(f"{key}Mode", "755"), 8))
        if directory.stat().st_uid != user.pw_uid:
            for path in (directory, *directory.rglob("*")):
                os.lchown(path, user.pw_uid, gid)
    os.umask(int(unit.text("UMask", "022"), 8))
    set_limits(unit)
    if "+" in prefix:
        return
    restrictions, allow_list = calls.restrictions(unit), calls.allow_list(unit)
    last_capability = int(Path("/proc/sys/kernel/cap_last_cap").read_text())
    restrict_files(unit)
    if "!" not in prefix:
        os.setgroups(
            os.getgrouplist(user.pw_name, gid) + [grp.getgrnam(it).gr_gid for it in unit.words("SupplementaryGroups")]
        )
    if unit.has("PrivateUsers"):
        enter_user_namespace(user.pw_uid, gid)
    restrictions.load()
    if "CapabilityBoundingSet" in unit.values:
        for capability in set(range(last_capability + 1)) - capabilities(unit, "CapabilityBoundingSet"):
            libc("prctl", PR_CAPBSET_DROP, capability, 0, 0, 0)
    if "!" not in prefix:
        become(user.pw_uid, gid, capabilities(unit, "AmbientCapabilities"))
    if unit.has("NoNewPrivileges"):
        libc("prctl", PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    if allow_list:
        allow_list.load()
