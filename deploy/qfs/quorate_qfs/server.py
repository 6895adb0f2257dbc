"""Serves `bridge.py` on a Unix socket: one line of JSON in, and one out."""

import json
import math
import select
import socket
import socketserver
import threading
import time
from typing import Any

from .actions import Bridge, Check

REQUEST_BYTES_MAX = 1 << 16
CHECK_EVERY_SECONDS = 0.1


def checker(connection: socket.socket, deadline_ms: float) -> Check:
    """Returns a check that fails once the caller has hung up or its deadline has passed."""
    end, checked = time.monotonic() + deadline_ms / 1000, 0.0
    events = select.poll()
    events.register(connection, select.POLLIN)

    def check() -> None:
        nonlocal checked
        now = time.monotonic()
        if now - checked >= CHECK_EVERY_SECONDS:
            if now > end or events.poll(0):
                raise TimeoutError("the agent has stopped waiting")
            checked = now

    return check


def answer(bridge: Bridge, request: dict[str, Any], check: Check) -> dict[str, Any]:
    """Answers one request."""
    op = request["op"]
    if op == "probe":
        return bridge.probe(bool(request.get("scan")), check)
    if op == "archive":
        return bridge.archive(request["name"])
    if op in ("halt", "resume", "halted"):
        return bridge.switch(op, request["name"])
    if op == "execute" or (op == "rollback" and request["action"] == "isolate-member"):
        kind = request["action"] if op == "execute" else "unisolate-member"
        params = dict(param.split(" ", 1) for param in request["params"])
        return bridge.act(kind, request["target"].removeprefix("member:"), params, check)
    raise ValueError(f"there is no operation {op}")


def serve(bridge: Bridge) -> None:
    """Listens in a background thread. The socket's owner and group may connect."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            try:
                request = json.loads(self.rfile.readline(REQUEST_BYTES_MAX))
                said = answer(bridge, request, checker(self.connection, request.get("deadline_ms", math.inf)))
            except Exception as error:  # noqa: BLE001 - a bad request must not disturb the application
                said = {"error": str(error)}
            try:
                self.wfile.write(json.dumps(said).encode() + b"\n")
            except OSError:
                pass  # The caller has gone.

    path = bridge.directory / "socket"
    path.unlink(missing_ok=True)
    server = socketserver.ThreadingUnixStreamServer(str(path), Handler, bind_and_activate=False)
    server.daemon_threads, server.request_queue_size = True, 128
    server.server_bind()
    path.chmod(0o660)
    server.server_activate()
    threading.Thread(target=server.serve_forever, name="quorate-qfs", daemon=True).start()
