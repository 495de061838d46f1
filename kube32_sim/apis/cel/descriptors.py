"""Describe object types as protobuf messages, which is how the CEL library represents types with fields.

The descriptors are used only for type checking. At run time, objects are plain dicts.
"""

from collections.abc import Iterable, Mapping

from google.protobuf import any_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from kube32_sim.apis.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    INT,
    RESERVED_WORDS,
    STRING,
    TIMESTAMP,
    UINT,
    CelType,
)

KUBERNETES_TYPES = (
    "kubernetes.Quantity",
    "kubernetes.URL",
    "net.IP",
    "net.CIDR",
    "kubernetes.Semver",
    "kubernetes.NamedFormat",
    "kubernetes.authorization.Authorizer",
    "kubernetes.authorization.PathCheck",
    "kubernetes.authorization.GroupCheck",
    "kubernetes.authorization.ResourceCheck",
    "kubernetes.authorization.Decision",
)
"""The opaque types of the Kubernetes CEL libraries."""

_SCALAR_FIELD_TYPES = {
    BOOL.name: FieldDescriptorProto.TYPE_BOOL,
    INT.name: FieldDescriptorProto.TYPE_INT64,
    UINT.name: FieldDescriptorProto.TYPE_UINT64,
    DOUBLE.name: FieldDescriptorProto.TYPE_DOUBLE,
    STRING.name: FieldDescriptorProto.TYPE_STRING,
    BYTES.name: FieldDescriptorProto.TYPE_BYTES,
}
_MESSAGE_TYPES = {TIMESTAMP.name, DURATION.name, *KUBERNETES_TYPES}
_WELL_KNOWN = (timestamp_pb2, duration_pb2, struct_pb2, wrappers_pb2, any_pb2)


def new_pool(types: Iterable[CelType]) -> DescriptorPool:
    """Create a descriptor pool with the opaque Kubernetes types and all object types reachable from `types`."""
    pool = DescriptorPool()
    for module in _WELL_KNOWN:
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
    files: dict[str, FileDescriptorProto] = {}
    for name in KUBERNETES_TYPES:
        _new_message(files, name)
    objects = collect_object_types(types)
    for name, object_type in objects.items():
        _add_fields(_new_message(files, name), _add_reserved_word_aliases(object_type.fields or {}))
    for file in _sort_files(files, bool(objects)):
        pool.AddSerializedFile(file.SerializeToString())
    return pool


def collect_object_types(types: Iterable[CelType]) -> dict[str, CelType]:
    """Return all object types that are reachable from `types`, by name."""
    object_types: dict[str, CelType] = {}
    pending = list(types)
    while pending:
        kind = pending.pop()
        pending.extend(kind.parameters)
        if kind.fields is not None and kind.name not in object_types:
            object_types[kind.name] = kind
            pending.extend(kind.fields.values())
    return object_types


def _add_reserved_word_aliases(fields: Mapping[str, CelType]) -> Mapping[str, CelType]:
    """Return the fields with `namespace` as another name for `__namespace__`, and likewise for other reserved words."""
    aliases = {word: fields[f"__{word}__"] for word in RESERVED_WORDS if f"__{word}__" in fields}
    return {**aliases, **fields}


def _new_message(files: dict[str, FileDescriptorProto], name: str) -> DescriptorProto:
    package, _, short_name = name.rpartition(".")
    file = files.get(package)
    if file is None:
        file = files[package] = FileDescriptorProto(
            name=f"{package or 'types'}.proto", package=package, syntax="proto2"
        )
    return file.message_type.add(name=short_name)


def _sort_files(files: Mapping[str, FileDescriptorProto], has_objects: bool) -> list[FileDescriptorProto]:
    """Add dependencies to the files and return them in dependency order, Kubernetes types first."""
    kubernetes_packages = {name.rpartition(".")[0] for name in KUBERNETES_TYPES}
    first = [file for package, file in files.items() if package in kubernetes_packages]
    rest = [file for package, file in files.items() if package not in kubernetes_packages]
    if has_objects:
        well_known = [module.DESCRIPTOR.name for module in _WELL_KNOWN]
        for file in first:
            file.dependency.extend(well_known)
        for file in rest:
            file.dependency.extend([*well_known, *(dependency.name for dependency in first)])
    return [*first, *rest]


def _add_fields(message: DescriptorProto, fields: Mapping[str, CelType]) -> None:
    """Add fields to a message, skipping names that are not valid CEL identifiers.

    JSON names are set explicitly because the generated ones can collide (`a_b` and `aB`).
    """
    message.options.deprecated_legacy_json_field_conflicts = True  # Avoid a warning on stderr.
    taken = set(fields)
    named = ((name, kind) for name, kind in fields.items() if name.isascii() and name.isidentifier())
    for number, (name, kind) in enumerate(named, 1):
        if kind.name == "list":
            _set_type(message.field.add(name=name, json_name=name, number=number, label=3), kind.parameters[0])
        elif _is_protobuf_map(kind) and _format_entry_name(name) not in taken:
            taken.add(_format_entry_name(name))
            _add_map(message, name, number, kind)
        else:
            _set_type(message.field.add(name=name, json_name=name, number=number, label=1), kind)


def _is_protobuf_map(kind: CelType) -> bool:
    """Return whether a type is a map whose keys protobuf allows. Those of `{object.metadata.name: 1}` are dynamic."""
    return kind.name == "map" and kind.parameters[0] in (BOOL, INT, UINT, STRING)


def _format_entry_name(field: str) -> str:
    """Return protobuf's name for the entry message of a map field. `a_b` and `aB` get the same name."""
    return "".join(part[:1].upper() + part[1:] for part in field.split("_")) + "Entry"


def _add_map(message: DescriptorProto, name: str, number: int, kind: CelType) -> None:
    """Add a map field and the nested entry message that protobuf requires."""
    entry = message.nested_type.add(name=_format_entry_name(name))
    entry.options.map_entry = True
    _set_type(entry.field.add(name="key", number=1, label=1), kind.parameters[0])
    _set_type(entry.field.add(name="value", number=2, label=1), kind.parameters[1])
    field = message.field.add(name=name, json_name=name, number=number, label=3)
    field.type = FieldDescriptorProto.TYPE_MESSAGE
    # Protobuf resolves a relative name to the nested message first.
    field.type_name = entry.name


def _set_type(field: FieldDescriptorProto, kind: CelType) -> None:
    """Set the type of a field. Nested lists and maps become dynamic, because protobuf cannot express them."""
    simple = _SCALAR_FIELD_TYPES.get(kind.name)
    if simple is not None:
        field.type = simple
        return
    field.type = FieldDescriptorProto.TYPE_MESSAGE
    if kind.name == "list":
        field.type_name = ".google.protobuf.ListValue"
    elif kind.name == "map" and kind.parameters[0] == STRING:
        field.type_name = ".google.protobuf.Struct"
    elif kind.fields is not None or kind.name in _MESSAGE_TYPES:
        field.type_name = f".{kind.name}"
    else:
        field.type_name = ".google.protobuf.Value"
