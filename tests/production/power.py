"""A FAKE power switch for the hosts, and the fence agent that calls it."""

import threading
from socketserver import StreamRequestHandler, TCPServer

from hosts import BRIDGE, Host

PORT = 623
FENCE_AGENT = f"""#!/bin/bash
request=$(grep -E '^(action|plug)=' | sort | cut -d = -f 2 | xargs)
exec 3<> /dev/tcp/{BRIDGE}/{PORT} && echo "$request" >&3 && read -r code <&3 && exit "$code"
"""


def serve(hosts: list[Host]) -> None:
    class Switch(StreamRequestHandler):
        def handle(self) -> None:
            action, plug = self.rfile.readline().decode().split()
            [host] = (it for it in hosts if it.name == plug)
            if action == "off" and host.is_on():
                host.power_off()
            elif action == "on" and not host.is_on():
                host.boot()
            self.wfile.write(b"2\n" if action == "status" and not host.is_on() else b"0\n")

    TCPServer.allow_reuse_address = True
    threading.Thread(target=TCPServer(("", PORT), Switch).serve_forever, daemon=True).start()
