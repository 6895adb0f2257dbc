"""Starts, finds and reaps the processes of a host."""

import asyncio
import os
import re
import resource
import signal
import traceback
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

# Linux ignores this limit, and children inherit it. So it marks a unit's processes in place of a control group.
RLIMIT_LOCKS = 10
EXIT_EXEC = 203


class Process:
    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.code: int | None = None
        """The exit code, or the negative number of a signal."""
        WATCHED[pid] = self


WATCHED: dict[int, Process] = {}


def reap() -> None:
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if process := WATCHED.pop(ended[0], None):
                process.code = os.waitstatus_to_exitcode(ended[1])


def spawn(
    words: list[str], log: str, variables: dict[str, str], mark: int = 0, prepare: Callable[[], None] | None = None
) -> Process:
    if pid := os.fork():
        return Process(pid)
    try:
        signal.set_wakeup_fd(-1)
        for number in (signal.SIGCHLD, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)
        resource.setrlimit(RLIMIT_LOCKS, (mark, mark))
        os.setsid()
        output = os.open(f"/var/log/units/{log}", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
        os.dup2(output, 1)
        os.dup2(output, 2)
        if prepare:
            prepare()
        if "WATCHDOG_USEC" in variables:
            variables["WATCHDOG_PID"] = str(os.getpid())
        os.execvpe(words[0], words, variables)
    finally:
        traceback.print_exc()
        os._exit(EXIT_EXEC)


def marked(mark: int) -> list[int]:
    pids = []
    for limits in Path("/proc").glob("[0-9]*/limits"):
        with suppress(OSError):
            if re.search(rf"Max file locks +{mark} ", limits.read_text()):
                pids.append(int(limits.parent.name))
    return pids


def kill(pids: list[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


async def until(condition: Callable[[], object]) -> None:
    while True:
        if condition():
            return
        await asyncio.sleep(0.1)


async def succeeds(*words: str) -> bool:
    process = spawn(list(words), words[0], dict(os.environ))
    await until(lambda: process.code is not None)
    return process.code == 0
