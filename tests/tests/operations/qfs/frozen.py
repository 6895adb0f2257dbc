"""Replays the frozen journal on the fake engine. Only a new change is synced before it returns.

usage: frozen.py TESTS_FOLDER
"""

import importlib
import sys
from pathlib import Path
from unittest import mock

tests = Path(sys.argv[1])
sys.path[:0] = [str(tests / "../deploy/qfs"), str(tests / "tests/operations/qfs/fake")]
engine = importlib.import_module("v13.core.StorageEngine").StorageEngine(None)
store = importlib.import_module("quorate_qfs.store").Store(engine, Path("replayed.jsonl"))

lines = (tests / "fixtures/qfs-journal-1/journal.jsonl").read_bytes().splitlines()
synced = []
with mock.patch("os.fsync", lambda _: synced.append(Path("replayed.jsonl").read_bytes().count(b"\n"))):
    assert [store.repeat(line) for line in lines] == [None] * 4
    assert store.state_hash() == "0e8334795797dcc96afdaef16f13443da1594b3810cc23cbf897bfc348d932aa"
    store.change("set_node_status", [next(iter(engine.nodes)), "active"], {})
assert synced == [5]
try:
    store.repeat(lines[0].replace(b'"version": 1', b'"version": 2'))
except ValueError as error:
    assert "journal version 2 is unknown" in str(error)
    print("passed")
