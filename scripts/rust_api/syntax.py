"""Writes rustdoc's types, bounds and generics as Rust source, with full public paths."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from .catalog import Catalog, Crate, Json, variant


class UnnameableError(Exception):
    """A type or a trait that has no public path."""


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Generics:
    """Parameters without their bounds, and all bounds as predicates."""

    lifetimes: tuple[str, ...] = ()
    # The name and the declaration of each type or constant.
    others: tuple[tuple[str, str], ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: Generics) -> Generics:
        return Generics(
            self.lifetimes + other.lifetimes, self.others + other.others, self.predicates + other.predicates
        )

    @property
    def declaration(self) -> str:
        return angled([*self.lifetimes, *(declaration for _, declaration in self.others)])

    @property
    def arguments(self) -> str:
        return angled([*self.lifetimes, *(name for name, _ in self.others)])

    @property
    def turbofish(self) -> str:
        return f"::{angled(name for name, _ in self.others)}" if self.others else ""

    @property
    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""


@dataclass(frozen=True)
class Syntax:
    """Writes the parts of one crate's signatures."""

    catalog: Catalog
    crate: Crate
    # What `Self` and an elided lifetime are written as.
    self_type: str = "Self"
    elided: str = "'_"

    def path(self, path: Json, *constraints: str) -> str:
        key = self.crate.key(path["id"])
        if key not in self.catalog.names:
            raise UnnameableError(path["path"])
        return self.catalog.names[key] + self.arguments(path["args"], *constraints)

    def arguments(self, arguments: Json, *constraints: str) -> str:
        kind, inner = variant(arguments or {"angle_bracketed": {"args": [], "constraints": []}})
        if kind == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        return angled([*map(self.argument, inner["args"]), *map(self.constraint, inner["constraints"]), *constraints])

    def call(self, inputs: list[Json], output: Json) -> str:
        """The parameters and the result of a closure or a function pointer, which has its own elided lifetimes."""
        inner = replace(self, elided="'_")
        return f"({', '.join(map(inner.type, inputs))})" + (f" -> {inner.type(output)}" if output else "")

    def argument(self, argument: Json) -> str:
        kind, inner = variant(argument)
        if kind == "lifetime":
            return self.lifetime(inner)
        return self.type(inner) if kind == "type" else str(inner["value"] or inner["expr"])

    def constraint(self, constraint: Json) -> str:
        kind, inner = variant(constraint["binding"])
        value = f" = {self.type(inner['type'])}" if kind == "equality" else f": {self.bounds(inner)}"
        return f"{constraint['name']}{value}"

    def lifetime(self, name: str | None) -> str:
        return self.elided if name in (None, "'_") else str(name)

    def binder(self, parameters: list[Json]) -> str:
        return f"for{angled(it['name'] for it in parameters)} " if parameters else ""

    def bound(self, bound: Json) -> str:
        kind, inner = variant(bound)
        if kind == "outlives":
            return self.lifetime(inner)
        if kind == "use":
            return f"use<{', '.join(self.lifetime(variant(it)[1]) for it in inner)}>"
        maybe = "?" if inner.get("modifier") == "maybe" else ""
        return f"{self.binder(inner['generic_params'])}{maybe}{self.path(inner['trait'])}"

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(map(self.bound, bounds))

    def type(self, value: Json) -> str:
        match variant(value):
            case "resolved_path", path:
                return self.path(path)
            case "generic", name:
                return self.self_type if name == "Self" else str(name)
            case "primitive", name:
                return "!" if name == "never" else str(name)
            case "tuple", items:
                return f"({''.join(f'{self.type(item)},' for item in items)})"
            case "slice", item:
                return f"[{self.type(item)}]"
            case "array", array:
                return f"[{self.type(array['type'])}; {array['len']}]"
            case "borrowed_ref", reference:
                mutable = "mut " if reference["is_mutable"] else ""
                return f"&{self.lifetime(reference['lifetime'])} {mutable}{self.type(reference['type'])}"
            case "impl_trait", bounds:
                return f"(impl {self.bounds(bounds)})"
            case "dyn_trait", traits:
                lifetime = [{"outlives": traits["lifetime"]}] if traits["lifetime"] else []
                return f"(dyn {self.bounds([{'trait_bound': it} for it in traits['traits']] + lifetime)})"
            case "function_pointer", pointer:
                inputs, output = [it for _, it in pointer["sig"]["inputs"]], pointer["sig"]["output"]
                return f"({self.binder(pointer['generic_params'])}fn{self.call(inputs, output)})"
            case "qualified_path", path:
                # Rustdoc gives the trait of `T::Name` an empty path, and no arguments.
                trait = f" as {self.path(path['trait'])}" if path["trait"] and path["trait"]["path"] else ""
                owner = self.type(path["self_type"])
                return f"{f'<{owner}{trait}>' if trait else owner}::{path['name']}{self.arguments(path['args'])}"
            case kind, _:
                raise ValueError(f"types of the kind {kind} are not supported yet")

    def generics(self, generics: Json) -> Generics:
        result = Generics()
        for parameter in generics["params"]:
            name, (kind, inner) = parameter["name"], variant(parameter["kind"])
            if kind == "lifetime":
                outlived = tuple(f"{name}: {it}" for it in inner["outlives"])
                result += Generics(lifetimes=(name,), predicates=outlived)
            elif kind == "const":
                result += Generics(others=((name, f"const {name}: {self.type(inner['type'])}"),))
            elif not inner["is_synthetic"]:
                bounded = (f"{name}: {self.bounds(inner['bounds'])}",) if inner["bounds"] else ()
                result += Generics(others=((name, name),), predicates=bounded)
        return result + Generics(predicates=tuple(map(self.predicate, generics["where_predicates"])))

    def predicate(self, predicate: Json) -> str:
        kind, inner = variant(predicate)
        if kind == "lifetime_predicate":
            return f"{inner['lifetime']}: {' + '.join(inner['outlives'])}"
        return f"{self.binder(inner['generic_params'])}{self.type(inner['type'])}: {self.bounds(inner['bounds'])}"
