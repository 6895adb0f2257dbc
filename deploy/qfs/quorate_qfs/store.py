"""An engine with a journal of its changes and a digest of each object as it was written.

The engine's own log cannot be replayed: it has no content, and omits status changes. Its
`hash_commit` and proofs are computed once, so they say nothing of the bytes that it holds now.
"""

import base64
import hashlib
import json
import os
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

WRITES = frozenset({"put_content", "put_content_with_scoring"})
# The one change that is not a method of the engine.
ASSIGN = "assign_shard"
CHANGES = WRITES | {
    "advance_epoch",
    "calculate_nod_rewards",
    "register_storage_node",
    "set_aegis_context",
    "set_node_status",
    "unregister_storage_node",
}
JOURNAL_VERSION = 1


def encode(value: Any) -> dict[str, Any]:
    """Returns an argument in the journal's form."""
    if isinstance(value, bytes | bytearray):
        return {"base64": base64.b64encode(value).decode()}
    return {"json": value}


def decode(value: dict[str, Any]) -> Any:
    """Reverses `encode`."""
    return base64.b64decode(value["base64"], validate=True) if "base64" in value else value["json"]


class Store:
    """One engine. The caller keeps other threads out."""

    def __init__(self, engine: Any, journal: Path) -> None:
        self.engine = engine
        self.journal = os.fdopen(os.open(journal, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb")
        self.written: dict[str, bytes] = {}
        # Reads are logged by the engine too, and must not change the state hash.
        self.events = 0
        # The snapshots of the last epoch that cost no active node its eligibility.
        self.trusted: tuple[Any, Any] | None = None
        self.trusted_nodes: set[str] = set()

    def change(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tuple[Any, list[str]]:
        """Applies a change and journals it durably. Returns its result and the ids of the engine's events."""
        changed = self._record(name, args, kwargs)
        os.fsync(self.journal.fileno())
        return changed

    def _record(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tuple[Any, list[str]]:
        # The engine may alter its arguments, so they are serialised first.
        named = {key: encode(value) for key, value in kwargs.items()}
        call = json.dumps({"name": name, "args": [encode(it) for it in args], "kwargs": named}, default=str)
        log = self.engine.storage_event_log
        start = len(log)
        result = self._apply(name, args, kwargs)
        events = [event["event_id"] for event in log[start:]]
        self.events += len(events)
        self.journal.write(f'{{"version": {JOURNAL_VERSION}, "call": {call}, "events": {json.dumps(events)}}}\n'.encode())
        self.journal.flush()
        return result, events

    def _apply(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        if name == ASSIGN:
            self.engine.shards[args[0]].assigned_nodes = list(args[1])
            return None
        if name not in CHANGES:
            raise ValueError(f"{name} is not a change of the engine")
        if name == "advance_epoch" and self.trusted is None:
            self._trust()
        result = getattr(self.engine, name)(*args, **kwargs)
        if name == "advance_epoch":
            self._trust()
        if name in WRITES:
            given = dict(zip(("object_id", "version", "content"), args), **kwargs)
            self.written[f"{given['object_id']}:{given['version']}"] = hashlib.sha256(given["content"]).digest()
        return result

    def _trust(self) -> None:
        eligible = set(self.engine.get_eligible_nodes())
        if eligible >= self.trusted_nodes & self.active():
            self.trusted = (self.engine.registry_snapshot, self.engine.telemetry_snapshot)
            self.trusted_nodes = eligible

    def repeat(self, line: bytes) -> str | None:
        """Applies a line of a journal. Describes the difference if it logs other events this time."""
        entry = json.loads(line)
        if entry.get("version") != JOURNAL_VERSION:
            raise ValueError(f"journal version {entry.get('version')} is unknown; use the bridge that wrote it")
        call = entry["call"]
        kwargs = {key: decode(value) for key, value in call["kwargs"].items()}
        _, events = self._record(call["name"], [decode(it) for it in call["args"]], kwargs)
        if events == entry["events"]:
            return None
        return f"{call['name']} did not give the event {' '.join(entry['events'])}"

    def active(self) -> set[str]:
        """Returns the nodes whose status is active."""
        return {name for name, node in self.engine.nodes.items() if node.status == "active"}

    def digest(self, key: str) -> bytes | None:
        """Hashes the bytes that the engine holds for an object; `None` if a part is missing."""
        digest = hashlib.sha256()
        try:
            for shard in self.engine.objects[key].shard_ids:
                digest.update(self.engine.shards[shard].content_chunk)
        except (KeyError, TypeError):
            return None
        return digest.digest()

    def placement(self) -> tuple[Counter[str], list[int]]:
        """Counts the shards of each node, and the shards with 0, 1, 2 and more distinct nodes."""
        held: Counter[str] = Counter()
        copies: Counter[int] = Counter()
        for nodes, shards in Counter(tuple(it.assigned_nodes) for it in self.engine.shards.values()).items():
            held.update(dict.fromkeys(nodes, shards))
            copies[len(set(nodes))] += shards
        return held, [copies[count] for count in range(max(copies, default=0) + 1)]

    def state_hash(self) -> str:
        """Hashes the epoch, the totals, the nodes, the shard map and the bytes of every object."""
        engine = self.engine
        totals = [engine.total_atr_fees_collected, engine.total_nod_rewards_distributed]
        nodes = [[name, it.host, it.port, it.status] for name, it in sorted(engine.nodes.items())]
        counts = [engine.current_epoch, self.events, len(engine.objects), len(engine.shards)]
        head = [counts, [it.to_decimal_string() for it in totals], nodes, engine.get_eligible_nodes()]
        state = hashlib.sha256(json.dumps(head).encode())
        for key, stored in sorted(engine.objects.items()):
            shards = [[it, getattr(engine.shards.get(it), "assigned_nodes", None)] for it in stored.shard_ids]
            state.update(json.dumps([key, stored.hash_commit, (self.digest(key) or b"").hex(), shards]).encode())
        return state.hexdigest()
