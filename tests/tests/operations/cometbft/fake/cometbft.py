#!/usr/bin/env python3
"""A FAKE of `cometbft`, with the commands `testnet`, `show-node-id` and `start`.

Its RPC fills in answers that were recorded from CometBFT 0.37.4. Nodes exchange their heights and votes over
their P2P ports, so a firewall cuts them, and a block needs more than two thirds of the power. They sign nothing,
store only the height of their last vote, relay no votes, and have neither proposers nor rounds. The file
`evidence` beside the home folders names the block that holds the recorded duplicate vote of the fourth validator.
As in a Cosmos SDK application, `halt-height` in `config/app.toml` ends a node's process. The file `diverge` in a home
folder names a block after which that node has another app hash, and so accepts no further block.
"""

import argparse
import base64
import contextlib
import copy
import hashlib
import json
import socket
import socketserver
import sys
import threading
import time
import tomllib
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

Json = dict[str, Any]

ROOT = Path(__file__).resolve().parents[5]
RECORDED: Json = json.loads((ROOT / "node/tests/fixtures/cometbft/0.37.json").read_text())
# timeout_commit, in seconds.
PAUSE = 1.0
# The seconds after which a silent peer is no longer listed.
SILENCE = 5.0
CONFIG = """proxy_app = "tcp://127.0.0.1:26658"
[rpc]
laddr = "tcp://127.0.0.1:26657"
[p2p]
laddr = "tcp://0.0.0.0:26656"
persistent_peers = ""
[consensus]
create_empty_blocks = true
"""


def recorded(name: str) -> Json:
    answer: Json = copy.deepcopy(RECORDED[name])
    return answer


def address_of(key: str) -> str:
    return hashlib.sha256(base64.b64decode(key)).hexdigest()[:40].upper()


def stamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def endpoint(text: str) -> tuple[str, int]:
    host, port = text.split("@")[-1].removeprefix("tcp://").rsplit(":", 1)
    return host, int(port)


def testnet(folder: Path, validators: int, others: int) -> None:
    keys = list(RECORDED["keys"].values())[:validators]
    genesis = {"validators": [{"pub_key": {"value": key}, "power": "1"} for key in keys]}
    keys += [base64.b64encode(bytes([n]) * 32).decode() for n in range(others)]
    for n, key in enumerate(keys):
        config = folder / f"node{n}/config"
        config.mkdir(parents=True)
        (config.parent / "data").mkdir()
        (config / "config.toml").write_text(CONFIG)
        (config / "genesis.json").write_text(json.dumps(genesis))
        (config / "priv_validator_key.json").write_text(json.dumps({"pub_key": {"value": key}}))


class Node:
    """The state of one node. Callers hold `lock`."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.lock = threading.Lock()
        self.config = tomllib.loads((home / "config/config.toml").read_text())
        self.key = json.loads((home / "config/priv_validator_key.json").read_text())["pub_key"]["value"]
        self.address = address_of(self.key)
        genesis = json.loads((home / "config/genesis.json").read_text())
        seats = [(int(it["power"]), it["pub_key"]["value"]) for it in genesis["validators"]]
        self.seats = sorted(((power, address_of(key), key) for power, key in seats), key=lambda it: (-it[0], it[1]))
        # The time of each block's commit. The first entry is the start.
        self.times = [time.time()]
        self.votes: dict[str, set[int]] = {address: set() for _, address, _ in self.seats}
        self.heard: dict[str, float] = {}
        # The height up to which transactions ask for blocks.
        self.wanted = 1
        self.state = home / "data/priv_validator_state.json"
        self.signed = int(json.loads(self.state.read_text())["height"]) if self.state.exists() else 0

    @property
    def height(self) -> int:
        return len(self.times) - 1

    def limit(self, file: str, key: str) -> int:
        """Returns the height that a TOML file in the home folder sets, or one that is never reached."""
        path = self.home / file
        return int(path.exists() and tomllib.loads(path.read_text()).get(key) or sys.maxsize)

    def app_hash(self, height: int) -> bytes:
        return hashlib.sha256(f"{height} {height >= self.limit('diverge', 'height')}".encode()).digest()

    def step(self) -> int:
        if not self.heard or time.time() < self.times[-1] + PAUSE:
            return 1
        return 4 if self.config["consensus"]["create_empty_blocks"] or self.wanted > self.height else 2

    def vote(self) -> None:
        self.votes.get(self.address, set()).add(self.height + 1)
        if self.address in self.votes and self.height >= self.signed:
            self.signed = self.height + 1
            self.state.with_suffix(".new").write_text(json.dumps({"height": str(self.signed)}))
            self.state.with_suffix(".new").replace(self.state)

    def advance(self) -> None:
        if self.height >= self.limit("config/app.toml", "halt-height"):
            sys.exit()
        if self.height >= self.limit("diverge", "height"):
            return
        if self.step() == 4:
            self.vote()
        voted = sum(power for power, address, _ in self.seats if self.height + 1 in self.votes[address])
        if 3 * voted > 2 * sum(power for power, _, _ in self.seats):
            self.vote()
            self.times.append(time.time())

    def message(self) -> bytes:
        votes = sorted(self.votes.get(self.address, set()))[-10:]
        said = {"address": self.address, "height": self.height, "votes": votes, "wanted": self.wanted}
        return json.dumps(said).encode() + b"\n"

    def hear(self, host: str, line: bytes) -> None:
        said = json.loads(line)
        self.heard[host] = time.time()
        self.votes.get(said["address"], set()).update(said["votes"])
        self.wanted = max(self.wanted, said["wanted"])
        height = min(said["height"], self.limit("diverge", "height"))
        if height == self.height + 1:
            self.vote()
        self.times += [time.time()] * (height - self.height)

    def header(self, height: int) -> Json:
        if not 0 < height <= self.height:
            raise ValueError(f"height {height} must be less than or equal to the current blockchain height")
        mark = self.home.parent / "evidence"
        has_evidence = mark.exists() and mark.read_text().strip() == str(height)
        header: Json = recorded("blockchain")["block_metas"][0 if has_evidence else 1]["header"]
        app_hash = self.app_hash(height - 1).hex().upper()
        return header | {"height": str(height), "time": stamp(self.times[height - 1]), "app_hash": app_hash}

    def abci_info(self, _: Json) -> Json:
        app_hash = base64.b64encode(self.app_hash(self.height)).decode()
        return {"response": {"last_block_height": str(self.height), "last_block_app_hash": app_hash}}

    def status(self, _: Json) -> Json:
        answer = recorded("status")
        answer["sync_info"] |= {
            "latest_block_height": str(self.height),
            "latest_block_time": stamp(self.times[max(self.height - 1, 0)]),
            "catching_up": not self.heard,
        }
        answer["validator_info"]["address"] = self.address
        answer["validator_info"]["pub_key"]["value"] = self.key
        return answer

    def commit(self, params: Json) -> Json:
        height, answer = int(params["height"]), recorded("commit")
        header, commit = self.header(height), answer["signed_header"]["commit"]
        present, absent = (next(it for it in commit["signatures"] if it["block_id_flag"] == flag) for flag in (2, 1))
        present["timestamp"] = stamp(self.times[height])
        votes = [
            present | {"validator_address": address} if height in self.votes[address] else absent
            for _, address, _ in self.seats
        ]
        answer["signed_header"] = {"header": header, "commit": commit | {"height": str(height), "signatures": votes}}
        return answer | {"canonical": height < self.height}

    def validators(self, _: Json) -> Json:
        answer = recorded("validators")
        like = answer["validators"][0]
        seats = [
            like | {"address": address, "pub_key": like["pub_key"] | {"value": key}, "voting_power": str(power)}
            for power, address, key in self.seats
        ]
        return answer | {"block_height": str(self.height + 1), "validators": seats}

    def consensus_state(self, _: Json) -> Json:
        height, answer = self.height + 1, recorded("consensus_state")
        state = answer["round_state"]
        state |= {"height/round/step": f"{height}/0/{self.step()}", "start_time": stamp(self.times[-1] + PAUSE)}
        state["height_vote_set"][0]["prevotes"] = [
            f"Vote{{{index}:{address[:12]} {height}/00/SIGNED_MSG_TYPE_PREVOTE(Prevote) {'AB' * 6} {'CD' * 6} @ "
            f"{state['start_time']}}}"
            if height in self.votes[address]
            else "nil-Vote"
            for index, (_, address, _) in enumerate(self.seats)
        ]
        return answer

    def net_info(self, _: Json) -> Json:
        answer = recorded("net_info")
        hosts = [host for host, at in self.heard.items() if time.time() < at + SILENCE]
        return answer | {"n_peers": str(len(hosts)), "peers": [answer["peers"][0] | {"remote_ip": it} for it in hosts]}

    def blockchain(self, params: Json) -> Json:
        high = min(int(params.get("maxHeight", self.height)), self.height)
        low = max(int(params.get("minHeight", 1)), high - 19)
        like = recorded("blockchain")["block_metas"][1]
        metas = [like | {"header": self.header(height)} for height in range(high, low - 1, -1)]
        return {"last_height": str(self.height), "block_metas": metas}

    def block(self, params: Json) -> Json:
        header, answer = self.header(int(params["height"])), recorded("block")
        if header["evidence_hash"] != answer["block"]["header"]["evidence_hash"]:
            answer["block"]["evidence"]["evidence"] = []
        answer["block"]["header"] = header
        return answer

    def broadcast_tx_async(self, _: Json) -> Json:
        self.wanted = self.height + 1
        return {"code": 0}


METHODS = {
    method.__name__: method
    for method in (
        Node.abci_info,
        Node.status,
        Node.commit,
        Node.validators,
        Node.consensus_state,
        Node.net_info,
        Node.blockchain,
        Node.block,
        Node.broadcast_tx_async,
    )
}


def dial(node: Node, peer: tuple[str, int]) -> None:
    while True:
        with contextlib.suppress(OSError, ValueError), socket.create_connection(peer, 1) as link:
            answers = link.makefile("rb")
            while True:
                with node.lock:
                    message = node.message()
                link.sendall(message)
                line = answers.readline()
                with node.lock:
                    node.hear(peer[0], line)
                time.sleep(0.2)
        time.sleep(0.2)


def start(node: Node) -> None:
    class Gossip(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError, ValueError):
                for line in self.rfile:
                    with node.lock:
                        node.hear(self.client_address[0], line)
                        message = node.message()
                    self.wfile.write(message)

    class Rpc(BaseHTTPRequestHandler):
        def answer(self, method: str, params: Json) -> None:
            try:
                with node.lock:
                    outcome: Json = {"result": METHODS[method](node, params)}
            except (KeyError, ValueError) as error:
                outcome = {"error": {"code": -32603, "message": "Internal error", "data": str(error)}}
            body = json.dumps({"jsonrpc": "2.0", "id": 1} | outcome).encode()
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            url = urlsplit(self.path)
            self.answer(url.path.lstrip("/"), dict(parse_qsl(url.query)))

        def do_POST(self) -> None:
            call = json.loads(self.rfile.read(int(self.headers["content-length"])))
            self.answer(call["method"], call["params"])

        def log_message(self, format: str, *args: Any) -> None:
            pass

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    # Otherwise a halted process would wait for its peers to hang up.
    socketserver.ThreadingTCPServer.daemon_threads = True
    socketserver.TCPServer.request_queue_size = 128
    p2p = node.config["p2p"]
    servers = [
        socketserver.ThreadingTCPServer(endpoint(p2p["laddr"]), Gossip),
        ThreadingHTTPServer(endpoint(node.config["rpc"]["laddr"]), Rpc),
    ]
    for server in servers:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    for peer in p2p["persistent_peers"].split(","):
        threading.Thread(target=dial, args=(node, endpoint(peer)), daemon=True).start()
    while True:
        with node.lock:
            node.advance()
        time.sleep(0.05)


def main() -> None:
    parser = argparse.ArgumentParser(description="a FAKE of cometbft")
    parser.add_argument("command", choices=["testnet", "show-node-id", "start"])
    parser.add_argument("--home", type=Path)
    parser.add_argument("--o", type=Path)
    parser.add_argument("--v", type=int, default=4)
    parser.add_argument("--n", type=int, default=0)
    args = parser.parse_args()
    if args.command == "testnet":
        testnet(args.o, args.v, args.n)
    elif args.command == "show-node-id":
        print(Node(args.home).address.lower())
    else:
        start(Node(args.home))


if __name__ == "__main__":
    main()
