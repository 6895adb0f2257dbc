"""A FAKE QFS engine: the interface that the bridge uses, with the behaviour measured on the real one.

It moves no shard, logs no status change, logs reads, and never computes `hash_commit` again.
"""

import hashlib
from types import SimpleNamespace
from typing import Any

SHARD_BYTES = 262_144


def digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()


class Amount(int):
    def to_decimal_string(self) -> str:
        return str(self)


class StorageEngine:
    def __init__(self, _math: object) -> None:
        self.nodes: dict[str, Any] = {}
        self.objects: dict[str, Any] = {}
        self.shards: dict[str, Any] = {}
        self.storage_event_log: list[dict[str, str]] = []
        self.current_epoch = 0
        self.registry_snapshot: Any = None
        self.telemetry_snapshot: Any = None
        self.total_atr_fees_collected = self.total_nod_rewards_distributed = Amount()
        self._verified: set[str] = set()

    def _log(self, *facts: object) -> None:
        self.storage_event_log.append({"event_id": digest(self.current_epoch, *facts)})

    def _passes(self, name: str) -> bool:
        measured = self.telemetry_snapshot.get("nodes", {}).get(name, {})
        return name in self.registry_snapshot.get("nodes", {}) and float(measured.get("uptime_ratio", 0)) >= 0.9

    def set_aegis_context(self, registry: Any, telemetry: Any) -> None:
        self.registry_snapshot, self.telemetry_snapshot = registry, telemetry

    def register_storage_node(self, name: str, host: str, port: int) -> bool:
        self.nodes[name] = SimpleNamespace(node_id=name, host=host, port=port, status="active")
        self._verified |= set(filter(self._passes, [name]))
        self._log("registered", name, host, port)
        return True

    def set_node_status(self, name: str, status: str) -> bool:
        if name in self.nodes:
            self.nodes[name].status = status
        return name in self.nodes

    def advance_epoch(self, epoch: int, *snapshots: Any) -> None:
        if snapshots:
            self.set_aegis_context(*snapshots)
        self.current_epoch, self._verified = epoch, set(filter(self._passes, self.nodes))
        self._log("advanced")

    def get_eligible_nodes(self) -> list[str]:
        return sorted(name for name in self._verified if self.nodes[name].status == "active")

    def put_content(self, name: str, version: int, content: bytes, metadata: Any, tick: int = 0) -> None:
        ring, ids = self.get_eligible_nodes() * 4, []
        for start in range(0, len(content), SHARD_BYTES):
            ids.append(digest(name, version, start))
            self.shards[ids[-1]] = SimpleNamespace(
                shard_id=ids[-1],
                object_id=name,
                content_chunk=content[start : start + SHARD_BYTES],
                assigned_nodes=ring[len(self.shards) % max(len(ring) // 4, 1) :][:3],
            )
        commit = digest(content, metadata)
        self.objects[f"{name}:{version}"] = SimpleNamespace(hash_commit=commit, shard_ids=ids)
        self.total_atr_fees_collected = Amount(self.total_atr_fees_collected + len(content))
        self._log("stored", name, version, commit, tick, [self.shards[it].assigned_nodes for it in ids])

    def get_content(self, name: str, version: int) -> dict[str, bytes]:
        ids = self.objects[f"{name}:{version}"].shard_ids
        return {"content_chunk": b"".join(self.shards[it].content_chunk for it in ids)}

    def get_storage_proof(self, _name: str, _version: int, shard: str) -> dict[str, str]:
        self._log("proved", shard)
        return {"proof": "constant"}
