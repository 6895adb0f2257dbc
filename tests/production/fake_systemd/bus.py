"""Answers for systemd on a real D-Bus daemon. The real polkit decides who may manage a unit."""

import asyncio
import signal

from jeepney import (  # type: ignore[import-not-found]
    HeaderFields,
    Message,
    MessageType,
    message_bus,
    new_error,
    new_method_return,
)
from jeepney.io.asyncio import open_dbus_connection  # type: ignore[import-not-found]
from processes import kill, succeeds
from service import Service, pid_of, service
from unit import Refused

NAME, PATH = "org.freedesktop.systemd1", "/org/freedesktop/systemd1"


def properties(it: Service) -> dict[str, tuple[str, object]]:
    """Returns each property with its D-Bus type."""
    unit = it.unit
    known: dict[str, tuple[str, object]] = {
        "LoadState": ("s", "loaded"),
        "ActiveState": ("s", it.state),
        "SubState": ("s", "start" if pid_of(it.control) and it.phase == "ExecStart" else it.state),
        "Result": ("s", it.result),
        "Job": ("(uo)", (it.job, f"{PATH}/job/{it.job}")),
        "MainPID": ("u", pid_of(it.main)),
        "ControlPID": ("u", pid_of(it.control)),
        "NRestarts": ("u", it.restarts),
        "ExecMainStartTimestamp": ("t", it.started_us),
        "ExecMainStatus": ("i", abs((it.main and it.main.code) or 0)),
        "KillMode": ("s", unit.text("KillMode", "control-group")),
        "KillSignal": ("i", signal.Signals[unit.text("KillSignal", "SIGTERM")].value),
        "Restart": ("s", unit.text("Restart", "no")),
        "RestartPreventExitStatus": ("(aiai)", ([int(code) for code in unit.words("RestartPreventExitStatus")], [])),
        "EnvironmentFiles": ("a(sb)", [(file.lstrip("-"), file[0] == "-") for file in unit.words("EnvironmentFile")]),
    }
    for key in ("WorkingDirectory", "User", "Group"):
        known[key] = ("s", unit.text(key))
    for key in ("Environment", "RuntimeDirectory", "TriggeredBy", "ReadWritePaths", "SupplementaryGroups"):
        known[key] = ("as", unit.words(key))
    for key in ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStop"):
        known[key] = (
            "a(sasbttttuii)",
            [(run.words[0], run.words, "-" in run.prefix, *[0] * 7) for run in unit.commands(key)],
        )
    return known


async def answer(call: Message) -> Message:
    fields = call.header.fields
    method = fields[HeaderFields.member]
    if method == "Get":
        name = bytes.fromhex(fields[HeaderFields.path].rpartition("/")[2]).decode()
        return new_method_return(call, "v", (properties(service(name))[call.body[1]],))
    it = service(call.body[0])
    if method == "LoadUnit":
        return new_method_return(call, "o", (f"{PATH}/unit/{it.name.encode().hex()}",))
    verb = {
        "StartUnit": "start",
        "StopUnit": "stop",
        "RestartUnit": "restart",
        "KillUnit": "kill",
        "ResetFailedUnit": "reset-failed",
    }[method]
    details = ("--detail", "unit", it.name, "--detail", "verb", verb)
    if not await succeeds(
        "pkcheck", "--action-id", f"{NAME}.manage-units", "--system-bus-name", fields[HeaderFields.sender], *details
    ):
        return new_error(
            call, "org.freedesktop.DBus.Error.AccessDenied", "s", ("Interactive authentication required.",)
        )
    if verb == "kill":
        kill(it.victims(call.body[1] == "all"), call.body[2])
    elif verb == "reset-failed":
        it.state, it.result, it.restarts = it.state.replace("failed", "inactive"), "success", 0
    else:
        it.enqueue(verb)
        return new_method_return(call, "o", (f"{PATH}/job/{it.job}",))
    return new_method_return(call)


async def serve(ready: asyncio.Event) -> None:
    connection = await open_dbus_connection("unix:path=/run/dbus/system_bus_socket")
    await connection.send(message_bus.RequestName(NAME))
    ready.set()

    async def reply(call: Message) -> None:
        try:
            await connection.send(await answer(call))
        except Refused as refused:
            await connection.send(new_error(call, f"{NAME}.NoSuchUnit", "s", (str(refused),)))

    async with asyncio.TaskGroup() as replies:
        while True:
            message = await connection.receive()
            if message.header.message_type == MessageType.method_call:
                replies.create_task(reply(message))
