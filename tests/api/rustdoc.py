"""Runs rustdoc's JSON output on the product's libraries, with the dependencies that clippy has already checked.

`cargo doc` would check the workspace's crates a second time, and `RUSTC_BOOTSTRAP` would rerun build scripts.
"""

import json
import os
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Json = Any


def document(source: Path, name: str, arguments: Iterable[str] = (), variables: Mapping[str, str] | None = None) -> Json:
    """Returns rustdoc's description of one crate, with its hidden items."""
    with tempfile.TemporaryDirectory() as out:
        command = ["rustdoc", str(source), f"--crate-name={name}", "--crate-type=lib", "--edition=2024", "--cap-lints=allow"]
        command += ["-Zunstable-options", "--output-format=json", "--document-hidden-items", f"--out-dir={out}", *arguments]
        subprocess.run(command, check=True, env={**os.environ, **(variables or {}), "RUSTC_BOOTSTRAP": "1"})
        return json.loads(Path(out, f"{name}.json").read_bytes())


def is_product(package: Json, root: Path) -> bool:
    """Tests, benchmarks and the internal macro promise no API."""
    folder = Path(package["manifest_path"]).relative_to(root).parts[0]
    name = package["name"]
    return name.startswith("quorate") and name != "quorate-macros" and folder not in ("tests", "bench")


def checked_libraries(messages: list[Json]) -> dict[str, Json]:
    """Returns each package's library. One that a build script uses too was also compiled, perhaps with other features."""
    found = {}
    for message in messages:
        if message["reason"] == "compiler-artifact" and not message["profile"]["test"]:
            kinds, files = message["target"]["kind"], message["filenames"]
            is_only_checked = all(file.endswith(".rmeta") for file in files)
            # A macro of the workspace is checked too, but rustdoc needs the compiled one.
            if ("proc-macro" in kinds and not is_only_checked) or ({"lib", "rlib"} & set(kinds) and is_only_checked):
                found[message["package_id"]] = message
    return found


def document_workspace(messages: list[Json]) -> list[Json]:
    """Describes every library of the product. `messages` are those of `cargo clippy --workspace`."""
    command = ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"]
    metadata = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    scripts = {message["package_id"]: message for message in messages if message["reason"] == "build-script-executed"}
    libraries = checked_libraries(messages)

    def of(package: Json) -> Json:
        library = libraries[package["id"]]
        arguments = [f"-Ldependency={Path(library['filenames'][0]).parent}"]
        arguments += [f'--cfg=feature="{feature}"' for feature in library["features"]]
        for dependency in nodes[package["id"]]["deps"]:
            if dependency["pkg"] in libraries and any(use["kind"] is None for use in dependency["dep_kinds"]):
                arguments.append(f"--extern={dependency['name']}={libraries[dependency['pkg']]['filenames'][0]}")
        variables = {
            "CARGO_MANIFEST_DIR": str(Path(package["manifest_path"]).parent),
            "CARGO_PKG_NAME": package["name"],
            "CARGO_PKG_VERSION": package["version"],
        }
        if script := scripts.get(package["id"]):
            variables |= {"OUT_DIR": script["out_dir"], **dict(script["env"])}
        return document(Path(library["target"]["src_path"]), library["target"]["name"], arguments, variables)

    root = Path(metadata["workspace_root"])
    members = [package for package in metadata["packages"] if package["id"] in metadata["workspace_members"]]
    with ThreadPoolExecutor(2) as pool:
        return list(pool.map(of, [package for package in members if is_product(package, root) and package["id"] in libraries]))
