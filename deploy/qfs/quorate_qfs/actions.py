"""The measurements and actions of `[adapter.qfs]`. The adapter, not this module, judges them."""

import fcntl
import hashlib
import json
import os
import re
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from .store import ASSIGN, CHANGES, WRITES, Store

CopyShard = Callable[[Any, Any], bytes]
# Raises if the caller has gone or its deadline has passed.
Check = Callable[[], None]

MODES = ("redistribution", "writes")
JOURNAL = "journal.jsonl"
REPLAYED = "replay.jsonl"
EXAMPLES_MAX = 3


class Halted(RuntimeError):
    """Operators have halted writes."""


class Refused(Exception):
    """The action was not started, and nothing has changed."""


class Bridge:
    """The live engine, and a finished replay that may replace it."""

    def __init__(
        self, new_engine: Callable[[], Any], directory: Path, min_active: int, copy_shard: CopyShard | None
    ) -> None:
        self.new_engine, self.directory = new_engine, directory
        self.min_active, self.copy_shard = min_active, copy_shard
        directory.mkdir(mode=0o750, parents=True, exist_ok=True)
        (directory / "archives").mkdir(mode=0o700, exist_ok=True)
        # The descriptor stays open, and so the lock is held, until the process ends.
        self.folder = os.open(directory, os.O_RDONLY)
        try:
            fcntl.flock(self.folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise RuntimeError(f"another engine uses {directory}; stop it or choose another") from error
        self._retire_journal()
        (directory / REPLAYED).unlink(missing_ok=True)
        self.live = Store(new_engine(), directory / JOURNAL)
        os.fsync(self.folder)
        # `lock` guards the live engine and is held briefly; `acting` is held for a whole action.
        self.lock, self.acting = threading.RLock(), threading.Lock()
        self.halted = {mode for mode in MODES if (directory / f"halt-{mode}").exists()}
        self.damaged_before: set[str] = set()
        self.replay: dict[str, Any] | None = None
        self.replayed: Store | None = None

    def _retire_journal(self) -> None:
        journal = self.directory / JOURNAL
        if journal.exists() and journal.stat().st_size:
            journal.rename(self.directory / "archives" / f"journal-{time.time_ns() // 1_000_000}")

    def call(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Calls a method of the live engine for the application."""
        with self.lock:
            if name in WRITES and "writes" in self.halted:
                raise Halted("writes are halted until operators decide `resume`")
            if name in CHANGES:
                return self.live.change(name, args, kwargs)[0]
            return getattr(self.live.engine, name)(*args, **kwargs)

    def switch(self, op: str, mode: str) -> dict[str, Any]:
        """Halts, resumes or reports a mode. A halt outlasts a restart of the application."""
        if mode not in MODES:
            raise ValueError(f"there is no mode {mode}; the modes are {' and '.join(MODES)}")
        flag = self.directory / f"halt-{mode}"
        with self.lock:
            if op == "halt":
                flag.touch()
                self.halted.add(mode)
            elif op == "resume":
                flag.unlink(missing_ok=True)
                self.halted.discard(mode)
            if op in ("halt", "resume"):
                os.fsync(self.folder)
            return {"halted": mode in self.halted}

    def _snapshot(self, name: str) -> tuple[Any, dict[str, Any]]:
        """Returns an AEGIS snapshot and its description. An unreadable one has no nodes."""
        try:
            with (self.directory / f"{name}.json").open("rb") as file:
                age_ms = max(0, int((time.time() - os.fstat(file.fileno()).st_mtime) * 1000))
                snapshot = json.load(file)
            with self.lock:
                nodes = len(self.live.active() & snapshot["nodes"].keys())
            texts = {key: str(snapshot[key])[:80] for key in ("schema_version", "telemetry_hash") if key in snapshot}
            return snapshot, {"age_ms": age_ms, "nodes": nodes, **texts}
        except (OSError, ValueError, KeyError, TypeError, AttributeError):
            return None, {"age_ms": 0, "nodes": 0}

    def _damaged(self, check: Check) -> set[str]:
        """Reads every object, and returns those whose bytes are not the ones that were written."""
        with self.lock:
            keys = list(self.live.written)
        damaged = set()
        for key in keys:
            check()
            with self.lock:
                if self.live.digest(key) != self.live.written[key]:
                    damaged.add(key)
        return damaged

    def probe(self, scan: bool, check: Check) -> dict[str, Any]:
        """Describes the engine, in a size that does not depend on its contents."""
        counts: dict[str, Any] = {}
        if scan:
            with self.acting:
                damaged = self._damaged(check)
                new = sorted(damaged - self.damaged_before)
            examples = [key[:80] for key in new[:EXAMPLES_MAX]]
            counts["scan"] = {"damaged": len(damaged), "newly_damaged": len(new), "examples": examples}
        snapshots = {name: self._snapshot(name)[1] for name in ("registry", "telemetry")}
        with self.lock:
            engine, eligible = self.live.engine, self.live.engine.get_eligible_nodes()
            held, copies = self.live.placement()
            replay = self.replay
            if replay and self.replayed:
                kept = self.replayed.written
                lost = sum(kept.get(key) != digest for key, digest in self.live.written.items())
                replay = {**replay, "lacks": lost}
            return {
                "engine": "live",
                "epoch": engine.current_epoch,
                "min_active": self.min_active,
                "nodes": {key: {"status": it.status, "eligible": key in eligible} for key, it in engine.nodes.items()},
                "counts": {"objects": len(engine.objects), "held": held, "copies": copies, **counts},
                "halted": sorted(self.halted),
                "replay": replay,
                **snapshots,
            }

    def act(self, kind: str, node: str, params: Mapping[str, str], check: Check) -> dict[str, str]:
        """Executes one action, and returns the answer for the adapter."""
        if not self.acting.acquire(blocking=False):
            return {"answer": "refused-precondition", "detail": "the engine is busy with another action"}
        try:
            self.damaged_before = self._damaged(check)
            return {"answer": "applied", "detail": self._act(kind, node, params, check)}
        except Refused as why:
            return {"answer": "refused-precondition", "detail": str(why)}
        except Exception as error:  # noqa: BLE001 - the engine and the hook may raise anything
            return {"answer": "failed", "detail": f"{type(error).__name__}: {error}"[:300]}
        finally:
            self.acting.release()

    def _act(self, kind: str, node: str, params: Mapping[str, str], check: Check) -> str:
        if kind in ("isolate-member", "unisolate-member"):
            status = "inactive" if kind == "isolate-member" else "active"
            if not self.call("set_node_status", [node, status], {}):
                raise Refused(f"the engine has no node {node}")
            return f"{node} is {status}"
        if kind == "advance-epoch":
            return self._advance(int(params["epoch"]), params.get("forced") == "yes")
        if kind == "redistribute":
            return self._redistribute(check)
        if kind == "replay":
            return self._replay(params, check)
        if kind == "promote-replay":
            return self._promote(params["state-hash"])
        raise Refused(f"the bridge does not execute {kind}")

    def _advance(self, epoch: int, forced: bool) -> str:
        snapshots = tuple(self._snapshot(name)[0] for name in ("registry", "telemetry"))
        with self.lock:
            if epoch != self.live.engine.current_epoch + 1:
                raise Refused(f"the engine is in epoch {self.live.engine.current_epoch}")
            if forced:
                # Without arguments the engine keeps the snapshots that it has.
                snapshots = self.live.trusted or ()
            elif None in snapshots:
                raise Refused(f"cannot read registry.json and telemetry.json in {self.directory}")
            self.call("advance_epoch", [epoch, *snapshots], {})
        return f"epoch {epoch}, with the {'last good' if forced else 'current'} snapshots"

    def _redistribute(self, check: Check) -> str:
        if self.copy_shard is None:
            return "nothing was moved: the application gives open_engine no copy_shard"
        with self.lock:
            engine, active = self.live.engine, self.live.active()
            eligible, held = engine.get_eligible_nodes(), self.live.placement()[0]
            shards = [it for it in engine.shards.values() if not active.issuperset(it.assigned_nodes)]
        for moved, shard in enumerate(shards):
            check()
            if self.halted:
                raise Halted(f"stopped after {moved} of {len(shards)} shards")
            content, wanted = bytes(shard.content_chunk), len(set(shard.assigned_nodes))
            nodes = [it for it in dict.fromkeys(shard.assigned_nodes) if it in active]
            for name in sorted(set(eligible) - set(nodes), key=lambda it: (held[it], it))[: wanted - len(nodes)]:
                # The old list stays until every new copy has been read back.
                if self.copy_shard(shard, engine.nodes[name]) != content or shard.content_chunk != content:
                    where = f"{shard.object_id} differs after its copy to {name}"
                    raise ValueError(f"{where}; stopped after {moved} of {len(shards)} shards")
                nodes.append(name)
                held[name] += 1
            with self.lock:
                # A shard that was written again meanwhile has its own nodes.
                if nodes and engine.shards[shard.shard_id] is shard:
                    self.live.change(ASSIGN, [shard.shard_id, nodes], {})
        return f"moved {len(shards)} shards"

    def _archive_path(self, name: str) -> Path:
        if not re.fullmatch(r"\w[\w.-]*", name, re.ASCII):
            raise Refused(f"an archive is named by its file name in {self.directory / 'archives'}")
        return self.directory / "archives" / name

    def archive(self, name: str) -> dict[str, str]:
        """Copies the journal, and returns the parameters of a replay that reaches this state."""
        path, digest = self._archive_path(name), hashlib.sha256()
        with self.acting, (self.directory / JOURNAL).open("rb") as journal, path.open("xb") as copy:
            with self.lock:
                left, expected = self.live.journal.tell(), self.live.state_hash()
            while block := journal.read(min(left, 1 << 20)):
                left -= copy.write(block)
                digest.update(block)
            copy.flush()
            os.fsync(copy.fileno())
        return {"archive": name, "archive-digest": f"sha256:{digest.hexdigest()}", "expected": expected}

    def _replay(self, params: Mapping[str, str], check: Check) -> str:
        path, digest, total = self._archive_path(params.get("archive", "")), hashlib.sha256(), 0
        if not path.is_file():
            raise Refused(f"there is no archive {path}")
        with path.open("rb") as archive:
            for line in archive:
                check()
                digest.update(line)
                total += 1
            if params.get("archive-digest") != f"sha256:{digest.hexdigest()}":
                raise Refused(f"{path} has the digest sha256:{digest.hexdigest()}, not the one that was voted on")
            self._keep(None, None)
            archive.seek(0)
            store, done, differs_at = Store(self.new_engine(), self.directory / REPLAYED), 0, None
            try:
                for line in archive:
                    check()
                    difference = store.repeat(line)
                    done += 1
                    if difference and not differs_at:
                        differs_at = f"entry {done}: {difference}"[:200]
            except Exception as error:  # noqa: BLE001 - any failure leaves a partial replay
                differs_at = f"entry {done + 1}: {type(error).__name__}: {error}"[:200]
        report = {"replayed": done, "total": total, "hash": store.state_hash(), "differs_at": differs_at}
        if done == total and report["hash"] == params["expected"]:
            self._keep(report, store)
        else:
            store.journal.close()
            self._keep(report, None)
        return f"replayed {done} of {total} entries"

    def _keep(self, report: dict[str, Any] | None, store: Store | None) -> None:
        """Records the newest replay. Only one that is whole and equal keeps its engine."""
        with self.lock:
            if self.replayed:
                self.replayed.journal.close()
            self.replay, self.replayed = report, store
        if store is None:
            (self.directory / REPLAYED).unlink(missing_ok=True)

    def _promote(self, state_hash: str) -> str:
        store = self.replayed
        if store is None or self.replay is None or store.state_hash() != state_hash:
            raise Refused(f"no finished replay has the hash {state_hash}")
        os.fsync(store.journal.fileno())
        with self.lock:
            self._retire_journal()
            (self.directory / REPLAYED).rename(self.directory / JOURNAL)
            os.fsync(self.folder)
            self.live.journal.close()
            self.live, self.replayed, self.damaged_before = store, None, set()
            self.replay = {**self.replay, "promoted": True}
        return f"the replay is live; the old journal is in {self.directory / 'archives'}"
