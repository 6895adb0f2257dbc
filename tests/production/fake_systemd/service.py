"""The life of one service: its jobs, commands, notifications and automatic restarts."""

import asyncio
import itertools
import os
import pwd
import shutil
import signal
import socket
import struct
import time
from contextlib import suppress
from pathlib import Path

from confine import confine
from processes import Process, kill, marked, spawn, until
from unit import Command, Unit, files_of

NUMBERS = itertools.count(1)
CLEAN_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)
ABNORMAL = ["signal", "timeout", "watchdog"]
FAILURES = [*ABNORMAL, "exit-code", "protocol"]
RESTARTS = {
    "no": [],
    "on-abort": ["signal"],
    "on-abnormal": ABNORMAL,
    "on-failure": FAILURES,
    "always": [*FAILURES, "success"],
}


class Ended(Exception):
    """Ends a run. Its text is the unit's `Result`."""


class Service:
    def __init__(self, name: str) -> None:
        self.name, self.unit, self.mark = name, Unit.load(name), next(NUMBERS)
        self.state, self.result = "inactive", "success"
        self.job = self.restarts = self.started_us = 0
        self.verb = self.phase = ""
        self.main: Process | None = None
        self.control: Process | None = None
        self.is_ready = False
        self.deadline: float | None = None
        self.notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notices.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.notices.bind(f"/run/systemd/notify-{self.mark}")
        os.chmod(self.notices.getsockname(), 0o777)
        asyncio.get_running_loop().add_reader(self.notices, self.take_notice)
        self.task = asyncio.create_task(self.supervise())
        self.task.add_done_callback(asyncio.Task.result)

    def enqueue(self, verb: str) -> None:
        """Replaces the job by `start`, `stop` or `restart`."""
        if verb != "start" or (self.state != "active" and self.verb != "restart") or self.verb == "stop":
            self.verb, self.job = verb, next(NUMBERS)
        if verb != "stop":
            for name in self.unit.words("Wants") + self.unit.words("Requires"):
                if name.endswith(".service") and files_of(name):
                    service(name).enqueue("start")

    def finish(self, verb: str) -> None:
        if self.verb == verb:
            self.verb, self.job = "", 0

    def enter(self, state: str) -> None:
        self.state = state
        print(time.strftime("%T"), self.name, state, self.result, flush=True)

    def allow(self, seconds: float | None) -> None:
        self.deadline = seconds and time.monotonic() + seconds

    def is_late(self) -> bool:
        return self.deadline is not None and time.monotonic() > self.deadline

    def take_notice(self) -> None:
        text, credentials, *_ = self.notices.recvmsg(4096, 64)
        sender = struct.unpack("3i", credentials[0][2])[0]
        if sender != pid_of(self.main) and self.unit.choice("NotifyAccess", "main", "all") == "main":
            return
        for line in text.decode(errors="replace").splitlines():
            name, _, value = line.partition("=")
            if line == "READY=1":
                self.is_ready = True
            elif line == "WATCHDOG=1" and self.state == "active":
                self.allow(self.unit.seconds("WatchdogSec", "0"))
            elif name == "EXTEND_TIMEOUT_USEC" and self.deadline:
                self.deadline = max(self.deadline, time.monotonic() + int(value) / 1e6)

    def launch(self, key: str, command: Command) -> Process:
        unit, variables = self.unit, dict(os.environ)
        if user := unit.text("User"):
            variables |= {"USER": user, "LOGNAME": user, "HOME": pwd.getpwnam(user).pw_dir}
        if pid_of(self.main):
            variables["MAINPID"] = str(pid_of(self.main))
        if key == "ExecStart" and unit.text("Type") == "notify":
            variables["NOTIFY_SOCKET"] = self.notices.getsockname()
            if watchdog := unit.seconds("WatchdogSec", "0"):
                variables["WATCHDOG_USEC"] = str(int(watchdog * 1e6))
        variables |= unit.environment()

        def prepare() -> None:
            confine(unit, "+" if key != "ExecStart" and unit.has("PermissionsStartOnly") else command.prefix)
            os.chdir(unit.text("WorkingDirectory", "/"))

        return spawn(command.expand(variables), self.name, variables, self.mark, prepare)

    def has_ended(self, process: Process) -> bool:
        """Ends the run instead, if a job or a deadline demands it."""
        if self.verb in ("stop", "restart") and self.state != "deactivating":
            raise Ended("success")
        if self.is_late():
            raise Ended("watchdog" if self.state == "active" else "timeout")
        return process.code is not None

    async def execute(self, key: str) -> None:
        for command in self.unit.commands(key):
            self.phase, self.control = key, self.launch(key, command)
            await until(lambda: self.control and self.has_ended(self.control))
            if self.control.code and "-" not in command.prefix:
                raise Ended("exec-condition" if key == "ExecCondition" else "exit-code")

    def result_of_main(self) -> str:
        code = (self.main and self.main.code) or 0
        if code == 0 or -code in CLEAN_SIGNALS or str(code) in self.unit.words("SuccessExitStatus"):
            return "success"
        return "signal" if code < 0 else "exit-code"

    async def start_main(self) -> Process:
        kind = self.unit.choice("Type", "simple", "exec", "notify", "forking")
        if kind == "forking":
            await self.execute("ExecStart")
            pid_file = Path(self.unit.text("PIDFile"))
            if not pid_file.exists() or (pid := int(pid_file.read_text().split()[0])) not in marked(self.mark):
                raise Ended("protocol")
            main = Process(pid)
        else:
            [command] = self.unit.commands("ExecStart")
            main = self.launch("ExecStart", command)
        self.main, self.is_ready, self.started_us = main, kind != "notify", time.time_ns() // 1000
        await until(lambda: self.is_ready or self.has_ended(main))
        if not self.is_ready:
            raise Ended(self.result_of_main().replace("success", "protocol"))
        return main

    async def run(self) -> None:
        self.result, self.main = "success", None
        self.enter("activating")
        self.allow(self.unit.timeout("Start"))
        needed = [
            it
            for key in ("AssertPathExists", "ConditionPathExists", "ConditionFileNotEmpty")
            for it in self.unit.paths(key)
        ]
        if not all(map(Path.exists, needed)):
            raise Ended("exec-condition")
        await self.execute("ExecCondition")
        await self.execute("ExecStartPre")
        main = await self.start_main()
        await self.execute("ExecStartPost")
        self.enter("active")
        self.finish("start")
        self.allow(self.unit.seconds("WatchdogSec", "0"))
        await until(lambda: self.has_ended(main))

    def victims(self, everything: bool) -> list[int]:
        return marked(self.mark) if everything else [it for it in map(pid_of, (self.main, self.control)) if it]

    async def shut_down(self) -> None:
        was_active = self.state == "active"
        self.enter("deactivating")
        self.allow(self.unit.timeout("Stop"))
        if was_active:
            with suppress(Ended):
                await self.execute("ExecStop")
        mode = self.unit.choice("KillMode", "control-group", "mixed", "process")
        first = "SIGABRT" if self.result == "watchdog" else self.unit.text("KillSignal", "SIGTERM")
        for number in (signal.Signals[first], signal.SIGCONT):
            kill(self.victims(mode == "control-group"), number)
        await until(lambda: not self.victims(mode == "control-group") or self.is_late())
        if self.result == "success":
            self.result = "timeout" if self.is_late() else self.result_of_main()
        if self.unit.choice("SendSIGKILL", "yes", "no") == "yes":
            kill(self.victims(mode != "process"), signal.SIGKILL)
            await until(lambda: not self.victims(False))
        with suppress(Ended):
            await self.execute("ExecStopPost")
        for name in self.unit.words("RuntimeDirectory"):
            shutil.rmtree(Path("/run", name), ignore_errors=True)

    def restarts_by_itself(self) -> bool:
        is_prevented = self.main and str(self.main.code) in self.unit.words("RestartPreventExitStatus")
        return not is_prevented and self.result in RESTARTS[self.unit.choice("Restart", *RESTARTS)]

    def has_due_job(self) -> bool:
        waits = any(SERVICES[it].job for it in self.unit.words("After") if it in SERVICES)
        return self.verb == "stop" or bool(self.verb and not waits)

    async def supervise(self) -> None:
        while True:
            await until(self.has_due_job)
            if self.verb == "stop":
                self.finish("stop")
                continue
            self.verb, self.restarts = "start", 0
            while True:
                try:
                    await self.run()
                except Ended as ended:
                    self.result = str(ended)
                job = self.job
                await self.shut_down()
                if self.job == job:
                    self.finish("start")
                if self.job or not self.restarts_by_itself():
                    break
                self.enter("activating")
                self.allow(self.unit.seconds("RestartSec", "100ms") or 0.1)
                await until(lambda: self.job or self.is_late())
                if self.job:
                    break
                self.restarts += 1
            self.enter("failed" if self.result in FAILURES else "inactive")


SERVICES: dict[str, Service] = {}


def service(name: str) -> Service:
    if name not in SERVICES:
        SERVICES[name] = Service(name)
    return SERVICES[name]


def pid_of(process: Process | None) -> int:
    return process.pid if process and process.code is None else 0
