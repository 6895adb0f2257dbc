"""A client that writes throughout the test, and the check of what was acknowledged to it."""

import itertools
import threading
import time
from functools import partial
from pathlib import Path

from hosts import Failed, Host, check, eventually
from recipe import Recipe

ACKNOWLEDGED = Path("acknowledged")


class Client:
    def __init__(self, system: Recipe) -> None:
        self.system = system
        self.failures: list[str] = []
        self.thread = threading.Thread(target=self.write, daemon=True)
        ACKNOWLEDGED.touch()

    def acknowledged(self) -> set[int]:
        return set(map(int, ACKNOWLEDGED.read_text().split()))

    def write(self) -> None:
        members = itertools.cycle(self.system.members)
        member = next(members)
        for key in itertools.count(max(self.acknowledged(), default=0) + 1):
            try:
                check(member.is_on(), f"{member.name} is off")
                self.system.write(member, key)
                with ACKNOWLEDGED.open("a") as file:
                    file.write(f"{key}\n")
            except (Failed, OSError) as error:
                self.failures.append(str(error))
                member = next(members)
            time.sleep(0.5)

    def verify(self, members: list[Host]) -> None:
        """Waits for a new write, and until each of the members holds every acknowledged one."""
        before = self.acknowledged()

        def has_written() -> bool:
            # The first one may have been under way.
            check(len(self.acknowledged() - before) > 1, "".join(self.failures[-3:]))
            return True

        eventually("a write is acknowledged", has_written)
        keys = self.acknowledged()
        for member in members:
            eventually(f"{member.name} holds every write", partial(self.holds, member, keys), 60)
        print(f"All {len(keys)} acknowledged writes are on {', '.join(it.name for it in members)}.")

    def holds(self, member: Host, keys: set[int]) -> bool:
        lost = keys - self.system.keys(member)
        check(not lost, f"{member.name} lacks {sorted(lost)}")
        return True
