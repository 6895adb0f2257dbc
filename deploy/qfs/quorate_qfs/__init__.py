"""Puts a QFS storage engine under Quorate's guard. See docs/systems/qfs.md.

The engine is an object inside your application. Create it with `open_engine`, which loads your
own installation of QFS and serves the agents on a Unix socket.
"""

import importlib
import sys
from pathlib import Path
from typing import Any

from .actions import Bridge, CopyShard, Halted
from .server import serve

__all__ = ["Halted", "open_engine"]


class GuardedEngine:
    """Stands for the live engine, also after a replay has replaced it."""

    _bridge: Bridge

    def __init__(self, bridge: Bridge) -> None:
        object.__setattr__(self, "_bridge", bridge)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._bridge.live.engine, name)
        if not callable(value):
            return value
        return lambda *args, **kwargs: self._bridge.call(name, args, kwargs)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._bridge.live.engine, name, value)


def open_engine(
    installation: str | Path,
    directory: str | Path,
    *,
    min_active: int = 3,
    copy_shard: CopyShard | None = None,
) -> Any:
    """Returns an empty `StorageEngine` of the QFS checkout at `installation`.

    `directory` holds the socket, the journal, the archives and the AEGIS snapshots. No node is
    isolated if fewer than `min_active` would remain. `copy_shard(shard, node)` copies a shard to
    a node and returns the bytes that it reads back from there; without it no shard is moved.
    """
    if not (Path(installation) / "v13/core/StorageEngine.py").is_file():
        raise FileNotFoundError(f"{installation} is no QFS checkout: it has no v13/core/StorageEngine.py")
    sys.path.insert(0, str(installation))
    engine = importlib.import_module("v13.core.StorageEngine").StorageEngine
    math = importlib.import_module("v13.libs.CertifiedMath").CertifiedMath
    bridge = Bridge(lambda: engine(math()), Path(directory).absolute(), min_active, copy_shard)
    serve(bridge)
    return GuardedEngine(bridge)
