"""Build protobuf message classes on demand from the field table in `fields.json`.

Descriptors name fields by number (`f3`). `Field.name` holds the JSON name.
"""

from dataclasses import dataclass
from functools import cache
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Any, Literal

import orjson

from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file

if TYPE_CHECKING:
    from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
    from google.protobuf.message import Message

META = "k8s.io.apimachinery.pkg.apis.meta.v1"
RUNTIME = "k8s.io.apimachinery.pkg.runtime"
EXTENSIONS = "k8s.io.apiextensions_apiserver.pkg.apis.apiextensions.v1"

# Package overrides. The default is `k8s.io.api.` followed by the group's first label.
_PACKAGES = {
    "": "k8s.io.api.core",
    "apidiscovery.k8s.io": "k8s.io.api.apidiscovery",
    "meta.k8s.io": "k8s.io.apimachinery.pkg.apis.meta",
    "apiextensions.k8s.io": "k8s.io.apiextensions_apiserver.pkg.apis.apiextensions",
    "apiregistration.k8s.io": "k8s.io.kube_aggregator.pkg.apis.apiregistration",
}
_GROUPS = frozenset(
    {"apps", "autoscaling", "batch", "policy", "flowcontrol.apiserver.k8s.io", "rbac.authorization.k8s.io"}
    | {f"{name}.k8s.io" for name in ("admissionregistration", "authentication", "authorization", "certificates")}
    | {f"{name}.k8s.io" for name in ("coordination", "discovery", "events", "networking", "node", "resource")}
    | {f"{name}.k8s.io" for name in ("scheduling", "storage")}
)
# Kinds that belong to every group.
_COMMON_KINDS = frozenset(
    {
        "CreateOptions",
        "DeleteOptions",
        "GetOptions",
        "ListOptions",
        "PatchOptions",
        "Status",
        "UpdateOptions",
        "WatchEvent",
    }
)
# Discovery kinds that have no group, and sometimes no version.
_UNGROUPED = frozenset({"APIGroup", "APIGroupList", "APIResourceList", "APIVersions"})

# Embedded Go structs, which are nested messages in protobuf but inlined in JSON.
_EMBEDDED = frozenset(
    {
        "deviceConfiguration",
        "ephemeralContainerCommon",
        "handler",
        "ingressRuleValue",
        "localObjectReference",
        "persistentVolumeSource",
        "rule",
        "ruleWithOperations",
        "volumeSource",
    }
)
# JSON names that differ from the protobuf name, by (message, field). The message "" matches all messages.
_JSON_NAMES = {
    ("", "Expression"): "expression",
    ("", "Name"): "name",
    ("", "Webhooks"): "webhooks",
    ("", "aPIGroup"): "apiGroup",
    ("", "uID"): "uid",
    ("JSONSchemaProps", "ref"): "$ref",
    ("JSONSchemaProps", "schema"): "$schema",
    ("JSONSchemaProps", "xKubernetesEmbeddedResource"): "x-kubernetes-embedded-resource",
    ("JSONSchemaProps", "xKubernetesIntOrString"): "x-kubernetes-int-or-string",
    ("JSONSchemaProps", "xKubernetesListMapKeys"): "x-kubernetes-list-map-keys",
    ("JSONSchemaProps", "xKubernetesListType"): "x-kubernetes-list-type",
    ("JSONSchemaProps", "xKubernetesMapType"): "x-kubernetes-map-type",
    ("JSONSchemaProps", "xKubernetesPreserveUnknownFields"): "x-kubernetes-preserve-unknown-fields",
    ("JSONSchemaProps", "xKubernetesValidations"): "x-kubernetes-validations",
}

# Old versions that are still supported and share the message of the current version.
_ALIASES = {
    ("policy/v1beta1", "Eviction"): "k8s.io.api.policy.v1.Eviction",
    ("meta.k8s.io/v1beta1", "PartialObjectMetadata"): f"{META}.PartialObjectMetadata",
}

Shape = Literal["one", "list", "map", "embedded"]


@dataclass(frozen=True, slots=True)
class Field:
    """A message field. `name` is its JSON name; `type` is the scalar or message type of its values."""

    number: int
    name: str
    shape: Shape
    type: str

    @property
    def is_scalar(self) -> bool:
        return "." not in self.type


@cache
def _load_table() -> dict[str, list[tuple[int, str, str]]]:
    content = read_real_file(Path(__file__).with_name("fields.json"))
    table: dict[str, list[tuple[int, str, str]]] = orjson.loads(content)["messages"]
    return table


@cache
def get_message_fields(message: str) -> tuple[Field, ...]:
    last = message.rpartition(".")[2]
    return tuple(_build_field(last, number, name, kind) for number, name, kind in _load_table()[message])


def _build_field(message: str, number: int, name: str, kind: str) -> Field:
    renamed = _JSON_NAMES.get((message, name)) or _JSON_NAMES.get(("", name)) or name
    if kind.startswith("repeated "):
        return Field(number, renamed, "list", kind.removeprefix("repeated "))
    if kind.startswith("map<string,"):
        return Field(number, renamed, "map", kind.removeprefix("map<string,").removesuffix(">"))
    return Field(number, renamed, "embedded" if name in _EMBEDDED and "." in kind else "one", kind)


def find_message_name(api_version: str, kind: str) -> str | None:
    """Return the fully qualified name of a kind's protobuf message, or None if the kind has no protobuf encoding."""
    group, _, version = api_version.rpartition("/")
    package = _PACKAGES.get(group) or (f"k8s.io.api.{group.partition('.')[0]}" if group in _GROUPS else None)
    message = f"{package}.{version}.{kind}"
    if package is not None and message in _load_table():
        return message
    if kind in _COMMON_KINDS or (kind in _UNGROUPED and api_version in ("v1", "")):
        return f"{META}.{kind}"
    return _ALIASES.get((api_version, kind))


_classes: dict[str, type[Message]] = {}
_descriptor_lock = Lock()  # large responses are encoded in worker threads


def get_message_class(message: str) -> type[Message]:
    cls = _classes.get(message)
    if cls is None:
        # The protobuf runtime is slow to load, and most clusters never need it.
        from google.protobuf.message_factory import GetMessageClass

        with _descriptor_lock:
            if message not in _get_registry().described:
                _get_registry().add_message(message)
            cls = _classes[message] = GetMessageClass(
                _get_registry().pool.FindMessageTypeByName(_flatten_name(message))
            )
    return cls


class _DescriptorRegistry:
    """A protobuf descriptor pool that is filled on demand.

    Each call to `add_message` adds a message and those of its dependencies that are not yet in the pool.
    """

    def __init__(self) -> None:
        # The protobuf runtime is slow to load, and most clusters never need it.
        from google.protobuf.descriptor_pool import DescriptorPool

        self.pool: Any = DescriptorPool()
        self.described: set[str] = set()
        self._names: list[str] = []

    def add_message(self, message: str) -> None:
        # The protobuf runtime is slow to load, and most clusters never need it.
        from google.protobuf.descriptor_pb2 import FileDescriptorProto

        # Unlike proto2, proto3 requires strings to be UTF-8.
        file = FileDescriptorProto(name=f"{message}.proto", dependency=self._names, syntax="proto3")
        missing = [message]
        while missing:
            name = missing.pop()
            if name not in self.described:
                self.described.add(name)
                _add_message_descriptor(file, name)
                missing += [field.type for field in get_message_fields(name) if not field.is_scalar]
        self.pool.Add(file)
        self._names.append(file.name)


@cache
def _get_registry() -> _DescriptorRegistry:
    return _DescriptorRegistry()


def _flatten_name(message: str) -> str:
    return message.replace(".", "_")


def _add_message_descriptor(file: FileDescriptorProto, message: str) -> None:
    descriptor = file.message_type.add(name=_flatten_name(message))
    for field in get_message_fields(message):
        if field.shape == "map":
            _add_map_field(descriptor, field)
        else:
            added = _add_field(descriptor, field.number, f"f{field.number}", field.type, repeated=field.shape == "list")
            if field.is_scalar and field.shape == "one":
                _track_presence(descriptor, added)


def _track_presence(descriptor: DescriptorProto, field: FieldDescriptorProto) -> None:
    """Declare a scalar `optional`, so that zero differs from unset. proto3 describes this as a oneof with one field."""
    field.proto3_optional = True
    field.oneof_index = len(descriptor.oneof_decl)
    descriptor.oneof_decl.add(name=f"_{field.name}")


def _add_map_field(descriptor: DescriptorProto, field: Field) -> None:
    """Describe a map field as the repeated entry message that represents it on the wire."""
    entry = descriptor.nested_type.add(name=f"F{field.number}Entry")
    entry.options.map_entry = True
    _add_field(entry, 1, "key", "string")
    _add_field(entry, 2, "value", field.type)
    added = _add_field(descriptor, field.number, f"f{field.number}", "", repeated=True)
    added.type_name = f".{descriptor.name}.{entry.name}"


def _add_field(descriptor: DescriptorProto, number: int, name: str, kind: str, *, repeated: bool = False) -> Any:
    # The protobuf runtime is slow to load, and most clusters never need it.
    from google.protobuf.descriptor_pb2 import FieldDescriptorProto

    added = descriptor.field.add(number=number, name=name)
    added.label = FieldDescriptorProto.LABEL_REPEATED if repeated else FieldDescriptorProto.LABEL_OPTIONAL
    if kind and "." not in kind:
        added.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
    else:
        added.type = FieldDescriptorProto.TYPE_MESSAGE
        added.type_name = f".{_flatten_name(kind)}"
    return added
