"""The OpenAPI definitions of Kubernetes and of registered API groups, with accessors for their fields.

The Kubernetes definitions are read on first use from a data file that `tools/` has a generator for.
Keys are definition names, such as `io.k8s.api.core.v1.Pod`.
"""

import gzip
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path

import orjson

from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file
from kube32_sim.apimachinery.types import JsonObject

OBJECT_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"

_FILE = Path(__file__).with_name("openapi_definitions.json.gz")
REF_PREFIX_LENGTH = len("#/$defs/")
_GVK_EXTENSION = "x-kubernetes-group-version-kind"
_providers: list[Callable[[], Mapping[str, JsonObject]]] = []

# Kubernetes' extensions to OpenAPI schemas.
PRESERVE_UNKNOWN_FIELDS = "x-kubernetes-preserve-unknown-fields"
EMBEDDED = "x-kubernetes-embedded-resource"
INT_OR_STRING = "x-kubernetes-int-or-string"
INT_OR_STRING_ANY_OF = [{"type": "integer"}, {"type": "string"}]
TYPE_META_FIELDS = ("apiVersion", "kind")
RULES = "x-kubernetes-validations"

INT_OR_STRING_DEFINITION = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"


def register(provider: Callable[[], Mapping[str, JsonObject]]) -> None:
    """Add the definitions of an API group. The provider is called when definitions are next needed."""
    _providers.append(provider)
    get_all_definitions.cache_clear()
    get_definition_keys_by_kind.cache_clear()


@cache
def get_all_definitions() -> Mapping[str, JsonObject]:
    """Return all definitions by key. The result is shared and must not be modified."""
    try:
        compressed = read_real_file(_FILE)
    except FileNotFoundError:
        raise RuntimeError(f"{_FILE} is missing; reinstall kube32-sim, or in a clone, `git restore` the file") from None
    definitions: dict[str, JsonObject] = orjson.loads(gzip.decompress(compressed))
    for provider in _providers:
        definitions.update(provider())
    return definitions


def get_definition(key: str) -> JsonObject:
    """Return a definition, raising KeyError if it does not exist."""
    try:
        return get_all_definitions()[key]
    except KeyError:
        raise KeyError(f"{key} has no schema; a type that Kubernetes does not define must register one") from None


@cache
def get_definition_keys_by_kind() -> dict[tuple[str, str, str], str]:
    """Return the definition key of every known (group, version, kind)."""
    keys = {}
    for key, entry in get_all_definitions().items():
        for kind in entry.get(_GVK_EXTENSION, ()):
            keys[kind["group"], kind["version"], kind["kind"]] = key
    return keys


def find_definition_key(group: str, version: str, kind: str) -> str | None:
    """Return the definition key of a kind, if any. Kinds such as DeleteOptions exist in every group."""
    return get_definition_keys_by_kind().get((group, version, kind))


def is_registered(group: str, version: str, kind: str) -> bool:
    return (group, version, kind) in get_definition_keys_by_kind()


def get_ref_key(schema: JsonObject) -> str | None:
    """Return the definition key in a schema's `$ref`, if it has one."""
    ref: str | None = schema.get("$ref")
    return None if ref is None else ref[REF_PREFIX_LENGTH:]


def resolve_ref(schema: JsonObject) -> JsonObject:
    """Return the definition that a schema references, or the schema itself if it has no `$ref`."""
    key = get_ref_key(schema)
    return schema if key is None else get_definition(key)


def get_json_type(schema: JsonObject) -> str | None:
    """Return a schema's JSON type, ignoring the "null" that marks optional fields."""
    declared = schema.get("type")
    kind: str | None = declared[0] if isinstance(declared, list) else declared
    return kind


def get_list_type(schema: JsonObject) -> str:
    """Return a list's `x-kubernetes-list-type`: `map`, `set` or `atomic` (the default)."""
    kind: str = schema.get("x-kubernetes-list-type", "atomic")
    return kind


def get_list_map_keys(schema: JsonObject) -> tuple[str, ...]:
    """Return the fields that identify the items of a list of type `map`."""
    return tuple(schema.get("x-kubernetes-list-map-keys", ()))


def get_patch_strategies(schema: JsonObject) -> frozenset[str]:
    """Return a field's strategic merge patch strategies: any of `merge`, `replace` and `retainKeys`."""
    strategies: str = schema.get("x-kubernetes-patch-strategy", "")
    return frozenset(strategies.split(",")) if strategies else frozenset()


def get_patch_merge_key(schema: JsonObject) -> str | None:
    """Return the field by which a strategic merge patch matches list items, or None if there is none."""
    key: str | None = schema.get("x-kubernetes-patch-merge-key")
    return key


def get_go_type_name(key: str) -> str:
    """Return the Go type name of a definition, such as `v1.Container`."""
    return ".".join(key.rsplit(".", 2)[-2:])
