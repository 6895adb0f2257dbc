"""A FAKE of systemd, which runs as process 1 of a test's host and serves its `systemctl`.

It applies what the installed units say. Any directive, property or command that it does not know is an error.
"""

import argparse
import asyncio
import os
import signal
from pathlib import Path
from typing import NoReturn

import bus
from processes import kill, reap, spawn, succeeds, until
from service import SERVICES, Ended, service
from unit import Refused, Unit, files_of

ENABLED = Path("/etc/systemd/system/multi-user.target.wants")


async def act(verb: str, name: str, options: argparse.Namespace) -> str:
    if verb == "cat" and files_of(name):
        return "".join(f"# {file}\n{file.read_text()}" for file in files_of(name))
    it = service(name)
    match verb:
        case "start" | "stop" | "restart":
            it.enqueue(verb)
            if not options.no_block:
                await until(lambda: not it.job)
                if verb != "stop" and it.state != "active" and it.result != "exec-condition":
                    raise Refused(f"{name} did not start ({it.result}); see /var/log/units/{name}")
        case "try-restart":
            if it.state in ("active", "activating"):
                await act("restart", name, options)
        case "enable" | "disable":
            (ENABLED / name).unlink(missing_ok=True)
            if verb == "enable":
                (ENABLED / name).symlink_to(files_of(name)[0])
            if options.now:
                await act("start" if verb == "enable" else "stop", name, options)
        case "reload":
            await it.execute("ExecReload")
        case "kill":
            kill(it.victims(True), signal.Signals["SIG" + options.signal.removeprefix("SIG")])
        case "is-active":
            if it.state != "active":
                raise Refused(it.state)
            return "" if options.quiet else "active\n"
        case "show":
            if options.property == "NeedDaemonReload":
                value: object = "no" if it.unit == Unit.load(name) else "yes"
            else:
                value = bus.properties(it)[options.property][1]
            label = "" if options.value else f"{options.property}="
            return f"{label}{' '.join(map(str, value)) if isinstance(value, list) else value}\n"
        case _:
            raise Refused(f"the fake systemd has no command {verb}")
    return ""


async def systemctl(arguments: list[str]) -> str:
    parser = argparse.ArgumentParser()
    for flag in ("--now", "--no-block", "--value"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--quiet", "-q", action="store_true")
    parser.add_argument("--property", "-p")
    parser.add_argument("--signal", "-s", default="TERM")
    options, (verb, *words) = parser.parse_known_args(arguments)
    if verb == "daemon-reload":
        for it in SERVICES.values():
            if files_of(it.name):
                it.unit = Unit.load(it.name)
        return ""
    return "".join([await act(verb, word.removesuffix(".service") + ".service", options) for word in words])


async def serve_systemctl(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        reply = "+" + await systemctl((await reader.read()).decode().splitlines())
    except (Refused, Ended) as refused:
        reply = f"-{refused}"
    except Exception as error:  # noqa: BLE001 (The server would drop the error, and the caller would wait for ever.)
        halt(asyncio.get_running_loop(), {"exception": error})
    writer.write(reply.encode())
    writer.close()


def halt(loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> NoReturn:
    """Takes the host down, so that no error of the fake goes unnoticed."""
    loop.default_exception_handler(context)
    os._exit(1)


async def main() -> None:
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGCHLD, reap)
    loop.set_exception_handler(halt)
    if not await succeeds("dbus-daemon", "--system", "--fork", "--nopidfile", "--nosyslog"):
        raise Refused("dbus-daemon did not start; see /var/log/units/dbus-daemon")
    spawn(["/usr/lib/polkit-1/polkitd"], "polkitd", dict(os.environ))
    ready = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(bus.serve(ready))
        await ready.wait()
        for link in ENABLED.glob("*.service"):
            service(link.name).enqueue("start")
        await asyncio.start_unix_server(serve_systemctl, "/run/systemd/fake")


asyncio.run(main())
