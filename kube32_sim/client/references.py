"""Parse kubectl-style references such as `deployment/web`, `pods` or `blinkies.example.com/hall`."""

from difflib import get_close_matches
from typing import NamedTuple

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.util.usage_errors import UsageTypeError, UsageValueError
from kube32_sim.client import Resource

DEFAULT_NAMESPACE = "default"


class Reference(NamedTuple):
    """A reference to one object, or to all objects of a type if `name` is "".

    `namespace` is "" for a cluster-scoped type or for all namespaces.
    """

    resource_type: ResourceType
    namespace: str
    name: str

    @property
    def resource(self) -> Resource:
        return Resource(self.resource_type.group, self.resource_type.version, self.resource_type.plural)

    @property
    def display_name(self) -> str:
        """The reference as shown in messages, such as `deployment/web in default`."""
        kind = f"{self.resource_type.singular}/{self.name}" if self.name else self.resource_type.plural
        if not self.resource_type.namespaced:
            return kind
        return f"{kind} in {self.namespace}" if self.namespace else f"{kind} in all namespaces"


def find_type(table: ResourceTable, text: str) -> ResourceType:
    """Return the resource type with the given plural, singular, kind or short name.

    The name may have a `.GROUP`, `.VERSION` or `.VERSION.GROUP` suffix. If several types match, the first in discovery
    order is returned. Raises ValueError if no type matches.
    """
    if not isinstance(text, str):
        raise UsageTypeError(f'a resource type must be a string such as "pods", not {text!r}')
    query = text.lower()
    resource_types = [resource_type for resource_type in table if resource_type.is_stored or resource_type.verbs]
    for resource_type in resource_types:
        names = {resource_type.plural, resource_type.singular, resource_type.kind.lower(), *resource_type.short_names}
        word, dot, rest = query.partition(".")
        if word in names - {""} and (
            not dot
            or rest in (resource_type.group, f"{resource_type.version}.{resource_type.group}", resource_type.version)
        ):
            return resource_type
    names = {name for resource_type in resource_types for name in (resource_type.plural, resource_type.singular)}
    suggestions = get_close_matches(query, sorted(names), n=1)
    hint = f"; did you mean {suggestions[0]!r}?" if suggestions else ""
    raise UsageValueError(f"unknown resource type {text!r}{hint}")


def parse_reference(table: ResourceTable, text: str, namespace: str = DEFAULT_NAMESPACE) -> Reference:
    """Parse `TYPE/NAME`, or `TYPE` for all objects of a type. Raise ValueError for bad syntax or an unknown type."""
    if not isinstance(text, str):
        raise UsageTypeError(f'a reference must be a string such as "pod/web", not {type(text).__name__}')
    if not isinstance(namespace, str | None):
        raise UsageTypeError(f"namespace must be a string, not {namespace!r}")
    kind, slash, name = text.partition("/")
    if not kind or (slash and not name) or "/" in name:
        raise UsageValueError(f"{text!r} is not a valid reference: use TYPE/NAME, or TYPE for all objects")
    try:
        resource_type = find_type(table, kind)
    except ValueError as error:
        raise UsageValueError(str(error) if slash else f"{error} (to name an object, use TYPE/NAME)") from None
    return Reference(resource_type, namespace if resource_type.namespaced else "", name)


def parse_object_reference(table: ResourceTable, text: str, namespace: str = DEFAULT_NAMESPACE) -> Reference:
    """Parse `TYPE/NAME`, raising ValueError if the name is missing."""
    reference = parse_reference(table, text, namespace)
    if not reference.name:
        raise UsageValueError(f"{text!r} does not name an object: use {reference.resource_type.singular}/NAME")
    return reference
