"""Compares the public Rust API with that of each release, which is in a file `COMMIT.txt` of this folder.

    cargo clippy --workspace --all-targets --message-format=json-render-diagnostics > messages
    python3 tests/api/check.py messages
    python3 tests/api/check.py messages --write tests/api/COMMIT.txt    # at a release
"""

import argparse
import json
import sys
from pathlib import Path

from rustdoc import document_workspace
from surface import Facts, Surface

# openraft's macro fills in these associated types of `TypeConfig`, and 0.10.2 spells them differently than the pre-release.
CONFIG = "<quorate_store::TypeConfig>"
NODES = f"{CONFIG}::NodeId, {CONFIG}::Node"
RESPELLED = {
    f"openraft.EntryPayload<{CONFIG}::D, {NODES}>": f"openraft.EntryPayload<{CONFIG}::D, {CONFIG}::Membership>",
    "::NodeId>, Node = ": f"::NodeId>, Membership = openraft.Membership<{NODES}>, MembershipEdit = openraft.ChangeMembers<{NODES}>, Node = ",
}
# Other crates build protobuf messages as literals, so these stay exhaustive.
GENERATED = "quorate_proto::pb::"


def to_text(facts: Facts) -> str:
    """Writes one line for each path, with its facts after tabs."""
    return "".join("\t".join([path, *sorted(facts[path])]) + "\n" for path in sorted(facts))


def from_text(text: str) -> Facts:
    return {path: set(facts) for path, *facts in (line.split("\t") for line in text.splitlines())}


def read_release(file: Path) -> Facts:
    text = file.read_text()
    for old, new in RESPELLED.items():
        text = text.replace(old, new)
    return from_text(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("messages", type=Path, help="Cargo's JSON messages")
    parser.add_argument("--write", type=Path, help="record the API in this new file instead")
    arguments = parser.parse_args()
    surface = Surface(document_workspace([json.loads(line) for line in arguments.messages.read_text().splitlines()]))
    if arguments.write:
        with arguments.write.open("x") as file:
            file.write(to_text(surface.facts))
        return 0

    releases = {file.stem: read_release(file) for file in sorted(Path(__file__).parent.glob("*.txt"))}
    is_broken = not releases
    for commit, released in releases.items():
        breaks = surface.breaks(released)
        print(*breaks, f"{commit}: {len(breaks)} breaks in {len(released)} public items", sep="\n")
        is_broken |= bool(breaks)
    if is_broken:
        print("Restore these items, and put what is new into new types or default methods; see CONTRIBUTING.md.")
    exhaustive = surface.new_exhaustive_types({path for released in releases.values() for path in released})
    exhaustive = [path for path in exhaustive if not path.startswith(GENERATED)]
    for path in exhaustive:
        print(f"{path}: a new type needs #[non_exhaustive], or #[doc(hidden)] if only our crates use it")
    return int(is_broken or bool(exhaustive))


if __name__ == "__main__":
    sys.exit(main())
