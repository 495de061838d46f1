"""What is meant by `deployment/web`, `pods`, `blinkies.example.com/hall`: as kubectl reads it."""

from __future__ import annotations

from difflib import get_close_matches
from typing import NamedTuple

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.client import Resource

DEFAULT_NAMESPACE = "default"


class Reference(NamedTuple):
    """name: "" for all of the type.  namespace: "" of cluster-scoped types, and for all namespaces."""

    resource_type: ResourceType
    namespace: str
    name: str

    @property
    def resource(self) -> Resource:
        return Resource(self.resource_type.group, self.resource_type.version, self.resource_type.plural)

    @property
    def text(self) -> str:
        """`deployment/web in default`."""
        kind = f"{self.resource_type.singular}/{self.name}" if self.name else self.resource_type.plural
        if not self.resource_type.namespaced:
            return kind
        return f"{kind} in {self.namespace}" if self.namespace else f"{kind} in all namespaces"


def find_type(table: ResourceTable, text: str) -> ResourceType:
    """The type of a plural, singular, kind or short name, with `.GROUP` or `.VERSION.GROUP` where wanted.

    Of several groups the one that comes first in the table, as discovery lists them.  ValueError: there is none.
    """
    wanted = text.lower()
    rows = [resource_type for resource_type in table if resource_type.stored or resource_type.verbs]
    for resource_type in rows:
        names = {resource_type.plural, resource_type.singular, resource_type.kind.lower(), *resource_type.short_names}
        word, dot, rest = wanted.partition(".")
        if word in names and (
            not dot
            or rest in (resource_type.group, f"{resource_type.version}.{resource_type.group}", resource_type.version)
        ):
            return resource_type
    near = get_close_matches(
        wanted,
        sorted({resource_type.plural for resource_type in rows} | {resource_type.singular for resource_type in rows}),
        n=1,
    )
    hint = f"; did you mean {near[0]!r}?" if near else ""
    raise ValueError(f"there is no type {text!r} in this cluster{hint}")


def parse_reference(table: ResourceTable, text: str, namespace: str = DEFAULT_NAMESPACE) -> Reference:
    """`TYPE/NAME`, or `TYPE` for all of it."""
    kind, slash, name = text.partition("/")
    if not kind or (slash and not name) or "/" in name:
        raise ValueError(f"{text!r} names no object: write it like deployment/web, or pods for all of them")
    resource_type = find_type(table, kind)
    return Reference(resource_type, namespace if resource_type.namespaced else "", name)


def parse_object_reference(table: ResourceTable, text: str, namespace: str = DEFAULT_NAMESPACE) -> Reference:
    """The same where one object is needed."""
    reference = parse_reference(table, text, namespace)
    if not reference.name:
        raise ValueError(f"{text!r} names no object: write it like {reference.resource_type.singular}/NAME")
    return reference
