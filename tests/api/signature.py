"""Writes rustdoc's types, bounds and signatures as text."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from rustdoc import Json


def tagged(value: Json) -> tuple[str, Json]:
    """Splits one of rustdoc's enums into its variant and its content."""
    if isinstance(value, str):
        return value, None
    [(tag, content)] = value.items()
    return tag, content


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass
class Writer:
    name_of: Callable[[Json], str]
    """Returns the name of the item that a path refers to."""

    def path(self, path: Json) -> str:
        return self.name_of(path) + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        tag, it = tagged(arguments)
        if tag == "parenthesized":
            return self.call(it["inputs"], it["output"])
        return angled([*map(self.term, it["args"]), *map(self.constraint, it["constraints"])])

    def term(self, term: Json) -> str:
        tag, it = tagged(term)
        return self.type(it) if tag == "type" else str(it["expr"] if tag in ("const", "constant") else it)

    def constraint(self, constraint: Json) -> str:
        tag, it = tagged(constraint["binding"])
        return str(constraint["name"]) + (f" = {self.term(it)}" if tag == "equality" else f": {self.bounds(it)}")

    def call(self, inputs: Iterable[Json], output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def bound(self, bound: Json) -> str:
        tag, it = tagged(bound)
        if tag == "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])
        return str(it) if tag == "outlives" else "use" + angled(tagged(captured)[1] for captured in it)

    def bounds(self, bounds: Iterable[Json]) -> str:
        return " + ".join(sorted(map(self.bound, bounds)))

    def type(self, type_: Json) -> str:
        match tagged(type_):
            case "resolved_path", it:
                return self.path(it)
            case "generic" | "primitive", it:
                return str(it)
            case "tuple", it:
                return self.call(it, None)
            case "slice", it:
                return f"[{self.type(it)}]"
            case "array", it:
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref", it:
                lifetime = f"{it['lifetime']} " if it["lifetime"] else ""
                return f"&{lifetime}{'mut ' * it['is_mutable']}{self.type(it['type'])}"
            case "raw_pointer", it:
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.type(it['type'])}"
            case "impl_trait", it:
                return f"impl {self.bounds(it)}"
            case "dyn_trait", it:
                traits = sorted(self.path(one["trait"]) for one in it["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
            case "function_pointer", it:
                return "fn" + self.call((one for _, one in it["sig"]["inputs"]), it["sig"]["output"])
            case "qualified_path", it:
                return f"<{self.type(it['self_type'])}>::{it['name']}{self.arguments(it['args'])}"
        raise ValueError(f"this version of rustdoc writes an unknown type: {type_}")

    def generics(self, generics: Json) -> str:
        """Writes parameters and bounds alike, whether a bound stands at its parameter or after `where`."""
        names, bounds = [], []
        for parameter in generics["params"]:
            name, (tag, it) = parameter["name"], tagged(parameter["kind"])
            if tag != "type":
                names.append(f"const {name}: {self.type(it['type'])}" if tag == "const" else name)
                bounds += [f"{name}: {longer}" for longer in it.get("outlives", [])]
            elif not it["is_synthetic"]:
                names.append(name + (f" = {self.type(it['default'])}" if it["default"] else ""))
                bounds += [f"{name}: {self.bound(bound)}" for bound in it["bounds"]]
        for tag, it in map(tagged, generics["where_predicates"]):
            if tag == "bound_predicate":
                bounds += [f"{self.type(it['type'])}: {self.bound(bound)}" for bound in it["bounds"]]
            elif tag == "lifetime_predicate":
                bounds += [f"{it['lifetime']}: {longer}" for longer in it["outlives"]]
        return angled([*names, *sorted(bounds)])

    def function(self, function: Json) -> str:
        header, inputs = function["header"], function["sig"]["inputs"]
        kind = "method" if inputs and inputs[0][0] == "self" else "fn"
        call = self.call((one for _, one in inputs), function["sig"]["output"])
        return f"{'async ' * header['is_async']}{'unsafe ' * header['is_unsafe']}{kind}{self.generics(function['generics'])}{call}"
