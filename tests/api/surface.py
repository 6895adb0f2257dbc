"""Lists what other crates can rely on: for each public path, a set of facts.

A compatible change only adds facts. So a struct, variant or enum that others can build or match in full has the fact
`exactly …`, which lists its parts. The exception is `requires …`: a trait may lose such a fact, and must not gain one.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from rustdoc import Json
from signature import Writer, tagged

Facts = dict[str, set[str]]
Definition = tuple[str, ...]
"""The path at which an item is defined, which may lead through private modules."""

UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
OWN_PATH = re.compile(r"\b\w+(?:::\w+)+")


class Surface:
    """The public API of several crates, hidden or not."""

    def __init__(self, crates: list[Json]) -> None:
        self._crates = {crate["index"][str(crate["root"])]["name"]: crate for crate in crates}
        self._defined = {
            (summary["kind"], *summary["path"]): (crate, crate["index"][id_])
            for crate in crates
            for id_, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and id_ in crate["index"]
        }
        self.facts: Facts = defaultdict(set)
        self._hidden: set[str] = set()
        found = [one for name, crate in self._crates.items() for one in self._walk(crate, crate["index"][str(crate["root"])], name)]
        self._names: dict[Definition, str] = {}
        self._aliases: dict[str, str] = {}
        for path, crate, item in sorted(found, key=lambda one: (one[0].count(":"), one[0])):
            if tagged(item["inner"])[0] in ("struct", "enum", "trait", "type_alias"):
                self._aliases[path] = self._names.setdefault(tuple(crate["paths"][str(item["id"])]["path"]), path)
        for path, crate, item in found:
            self._describe(path, crate, item)

    def breaks(self, released: Facts) -> list[str]:
        """Returns what a program that was written against `released` could no longer do."""
        found = []
        for path, facts in sorted(released.items()):
            if path not in self.facts:
                parent = path.rpartition("::")[0]
                if parent in self.facts or parent not in released:
                    found.append(f"{path}: removed")
                continue
            # A type that has gained a public path may now be written under that one.
            before = {OWN_PATH.sub(lambda it: self._aliases.get(it[0], it[0]), fact) for fact in facts}
            now = self.facts[path]
            for fact in sorted(before - now):
                if not fact.startswith("requires "):
                    instead = [new for new in now - before if kind_of(new) == kind_of(fact) != "impl"]
                    found.append(f"{path}: no longer `{fact}`" + "".join(f", but `{new}`" for new in instead))
            found += [f"{path}: now {fact}" for fact in sorted(now - before) if fact.startswith("requires ")]
        return found

    def new_exhaustive_types(self, released: set[str]) -> list[str]:
        """Returns the documented types that could never grow, and that have none of the `released` paths."""
        old = {self._aliases.get(path) for path in released}
        new = (path for path, name in self._aliases.items() if name not in old and path not in self._hidden)
        return sorted(path for path in new if any(fact.startswith("exactly ") for fact in self.facts[path]))

    def _walk(self, crate: Json, item: Json, path: str) -> Iterator[tuple[str, Json, Json]]:
        yield path, crate, item
        if "module" in item["inner"]:
            for name, owner, child, is_use_hidden in self._children(crate, item):
                if child is None:
                    self.facts[f"{path}::{name}"].add("re-export")
                    continue
                if path in self._hidden or is_use_hidden or is_hidden(child):
                    self._hidden.add(f"{path}::{name}")
                yield from self._walk(owner, child, f"{path}::{name}")

    def _children(self, crate: Json, item: Json, is_use_hidden: bool = False) -> Iterator[tuple[str, Json, Json, bool]]:
        """Yields the names in a module or an enum, each with its crate, its item and whether a hidden `use` leads to it.

        A foreign item is `None`.
        """
        inner = tagged(item["inner"])[1]
        for child in items(crate, inner.get("items", inner.get("variants"))):
            tag, it = tagged(child["inner"])
            if tag != "use":
                yield child["name"], crate, child, is_use_hidden
                continue
            owner, target = crate, crate["index"].get(str(it["id"]))
            if target is None and (summary := crate["paths"].get(str(it["id"]))):
                owner, target = self._defined.get((summary["kind"], *summary["path"]), (None, None))
            if it["is_glob"] and target:
                yield from self._children(owner, target, is_use_hidden or is_hidden(child))
            else:
                yield it["name"], owner, target, is_use_hidden or is_hidden(child)

    def _name_of(self, crate: Json, path: Json) -> str:
        """Names our types by their shortest public path, and others so that a move within their crate changes nothing."""
        summary = crate["paths"].get(str(path["id"]))
        if summary is None:
            return str(path["path"].rpartition("::")[2])
        parts: Definition = tuple(summary["path"])
        if parts[0] in ("std", "core", "alloc"):
            return f"{parts[1]}.{parts[-1]}" if parts[-1] in ("Error", "Result") and parts[1] != "result" else parts[-1]
        return self._names.get(parts, f"{parts[0]}.{parts[-1]}")

    def _describe(self, path: str, crate: Json, item: Json) -> None:
        facts, write = self.facts[path], Writer(partial(self._name_of, crate))
        tag, it = tagged(item["inner"])
        members: list[Json] = []
        match tag:
            case "struct" | "variant":
                facts.add(tag + (write.generics(it["generics"]) if tag == "struct" else ""))
                members = fields(crate, item, facts)
            case "enum":
                facts.add(f"enum{write.generics(it['generics'])}")
                members = items(crate, it["variants"])
                if is_exhaustive(item) and not it["has_stripped_variants"]:
                    facts.add("exactly " + " | ".join(sorted(one["name"] for one in members)))
            case "trait":
                facts.add(f"{'unsafe ' * it['is_unsafe']}trait{write.generics(it['generics'])}: {write.bounds(it['bounds'])}".rstrip(": "))
                facts.update(["dyn"] * it["is_dyn_compatible"])
                members = items(crate, it["items"])
                facts.update(f"requires {one['name']}" for one in members if not has_default(one))
                for block in (one["inner"]["impl"] for one in items(crate, it["implementations"])):
                    facts.add(f"impl{write.generics(block['generics'])} for {write.type(block['for'])}")
            case "function":
                facts.update([write.function(it)] + ["const"] * it["header"]["is_const"])
            case "struct_field":
                facts.add(f"field {write.type(it)}")
            case "constant" | "assoc_const" | "static":
                facts.add(f"{tag} {write.type(it['type'])}")
            case "type_alias":
                facts.add(f"type{write.generics(it['generics'])} = {write.type(it['type'])}")
            case "assoc_type":
                facts.add(f"type{write.generics(it['generics'])}: {write.bounds(it['bounds'])}".rstrip(": "))
            case _:
                facts.add(tag)
        if tag == "variant" and it["discriminant"]:
            facts.add(f"discriminant {it['discriminant']['value']}")
        for block in (one["inner"]["impl"] for one in items(crate, it["impls"] if tag in ("struct", "enum") else [])):
            if block["trait"] is None:
                members += items(crate, block["items"])
            elif not (block["is_negative"] or block["blanket_impl"] or write.name_of(block["trait"]) in UNSTABLE_TRAITS):
                facts.add(implementation(crate, item, block, write))
        for member in members:
            self._describe(f"{path}::{member['name']}", crate, member)


def kind_of(fact: str) -> str:
    return re.split(r"\W", fact)[0]


def items(crate: Json, ids: list[Json]) -> list[Json]:
    """Returns the public ones of these items."""
    return [crate["index"][str(id_)] for id_ in ids if str(id_) in crate["index"]]


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def is_exhaustive(item: Json) -> bool:
    return "non_exhaustive" not in item["attrs"]


def has_default(member: Json) -> bool:
    tag, it = tagged(member["inner"])
    return bool(it[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[tag]])


def fields(crate: Json, item: Json, facts: set[str]) -> list[Json]:
    """Returns the public fields of a struct or a variant, and records whether a literal can build it."""
    shape, content = tagged(tagged(item["inner"])[1]["kind"])
    if content is None:
        public, is_complete, literal = [], True, "unit"
    elif shape == "tuple":
        public = items(crate, content)
        is_complete, literal = len(public) == len(content), f"({len(content)})"
    else:
        public = items(crate, content["fields"])
        is_complete, literal = not content["has_stripped_fields"], f"{{{', '.join(sorted(one['name'] for one in public))}}}"
    if is_complete and is_exhaustive(item):
        facts.add(f"exactly {literal}")
    return public


def implementation(crate: Json, item: Json, block: Json, write: Writer) -> str:
    """Describes a trait implementation that involves `item`, with its associated types."""
    if block["is_synthetic"]:
        return f"impl {write.path(block['trait'])}"
    tag, target = tagged(block["for"])
    is_plain = tag == "resolved_path" and target["id"] == item["id"] and not write.arguments(target["args"])
    text = f"impl{write.generics(block['generics'])} {write.path(block['trait'])}"
    text += "" if is_plain else f" for {write.type(block['for'])}"
    types = [one for one in items(crate, block["items"]) if "assoc_type" in one["inner"]]
    return text + "".join(sorted(f", {one['name']} = {write.type(one['inner']['assoc_type']['type'])}" for one in types))
