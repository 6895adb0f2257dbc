"""An application that holds a QFS engine, as the how-to describes. Its nodes are only TCP listeners.

usage: application.py INSTALLATION PORT OBJECTS none|copies|damages

It answers one command on each connection to PORT. Node nI listens on PORT + I. With 0 objects the
engine stays empty, as after a crash.
"""

import json
import socket
import sys
import threading
from pathlib import Path
from typing import Any

import quorate_qfs

NAMES = [f"n{number}" for number in range(1, 6)]
installation, port, objects, hook = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]


def content(number: int) -> bytes:
    return f"object {number} ".encode() * 16


def copy_shard(shard: Any, _node: Any) -> bytes:
    copy = bytes(shard.content_chunk)
    if hook == "damages":
        shard.content_chunk = b""
    return copy


def snapshots(uptime: str) -> tuple[Any, Any]:
    """Writes the files of an AEGIS exporter."""
    key = {"pqc_public_key": "00", "pqc_scheme": "Dilithium5"}
    health = {"uptime_ratio": uptime, "health_score": "0.99"}
    registry = {"nodes": dict.fromkeys(NAMES, key)}
    telemetry = {"schema_version": "v1.0", "telemetry_hash": "0" * 64, "nodes": dict.fromkeys(NAMES, health)}
    for name, snapshot in [("registry", registry), ("telemetry", telemetry)]:
        Path(f"engine/{name}.json").write_text(json.dumps(snapshot))
    return registry, telemetry


def accept(listener: socket.socket) -> None:
    try:
        while True:
            listener.accept()[0].close()
    except OSError:
        listener.close()


def run(command: str, argument: str) -> object:
    if command == "down":
        listeners[argument].shutdown(socket.SHUT_RDWR)
    elif command == "snapshots":
        snapshots(argument)
    elif command == "write":
        engine.put_content(argument, 1, b"late", {})
    elif command == "prove":
        engine.get_storage_proof("o0", 1, engine.objects["o0:1"].shard_ids[0])
    elif command == "intact":
        stored = (it for it in range(int(argument)) if f"o{it}:1" in engine.objects)
        return sum(engine.get_content(f"o{it}", 1)["content_chunk"] == content(it) for it in stored)
    elif command == "shards":
        return sum(argument in shard.assigned_nodes for shard in engine.shards.values())
    elif command == "eligible":
        return " ".join([*engine.get_eligible_nodes(), "in epoch", str(engine.current_epoch)])
    return "ok"


engine = quorate_qfs.open_engine(installation, "engine", min_active=4, copy_shard=None if hook == "none" else copy_shard)
listeners = {name: socket.create_server(("127.0.0.1", port + at)) for at, name in enumerate(NAMES, 1)}
for listener in listeners.values():
    threading.Thread(target=accept, args=[listener], daemon=True).start()
if objects:
    engine.set_aegis_context(*snapshots("0.99"))
    for at, name in enumerate(NAMES, 1):
        engine.register_storage_node(name, "127.0.0.1", port + at)
    for number in range(objects):
        engine.put_content(f"o{number}", 1, content(number), {"number": number}, number)
with socket.create_server(("127.0.0.1", port)) as control:
    while True:
        with control.accept()[0] as connection:
            command, _, argument = connection.makefile().readline().strip().partition(" ")
            try:
                said = run(command, argument)
            except quorate_qfs.Halted as halted:
                said = halted
            connection.sendall(f"{said}\n".encode())
