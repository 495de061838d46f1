"""Declare the parts of `cel/expr/syntax.proto` and `checked.proto` that `tree` reads, which no dependency provides.

Nested expressions and types are declared as bytes and parsed one level at a time, so that protobuf's limit on nesting
does not restrict expressions.
"""

from functools import cache
from typing import Any

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

# The fields of each message, by number. Those of Constant and Type are named after the kinds in `tree`.
_MESSAGES = {
    "Any": {1: "string type_url", 2: "bytes value"},
    "ParsedExpr": {2: "bytes expr", 3: "bytes source_info"},
    "CheckedExpr": {
        2: "repeated ReferenceEntry references",
        3: "repeated TypeEntry types",
        4: "bytes expr",
        5: "bytes source_info",
    },
    "ReferenceEntry": {1: "int64 id", 2: "Reference value"},
    "Reference": {1: "string name", 3: "repeated string overloads"},
    "TypeEntry": {1: "int64 id", 2: "bytes value"},
    "SourceInfo": {4: "repeated Position positions"},
    "Position": {1: "int64 id", 2: "int32 offset"},
    "Expr": {
        2: "int64 id",
        3: "Constant constant",
        4: "Ident ident",
        5: "Select select",
        6: "Call call",
        7: "List list",
        8: "Struct struct",
        9: "Comprehension comprehension",
    },
    "Constant": {
        1: "int32 null",
        2: "bool bool",
        3: "int64 int",
        4: "uint64 uint",
        5: "double double",
        6: "string string",
        7: "bytes bytes",
        8: "bytes duration",
        9: "bytes timestamp",
    },
    "Ident": {1: "string name"},
    "Select": {1: "bytes operand", 2: "string field", 3: "bool test_only"},
    "Call": {1: "bytes target", 2: "string function", 3: "repeated bytes args"},
    "List": {1: "repeated bytes elements", 2: "repeated int32 optional_indices"},
    "Struct": {1: "string message_name", 2: "repeated Entry entries"},
    "Entry": {1: "int64 id", 2: "string field_key", 3: "bytes map_key", 4: "bytes value", 5: "bool optional"},
    "Comprehension": {
        1: "string iter_var",
        2: "bytes iter_range",
        3: "string accu_var",
        4: "bytes accu_init",
        5: "bytes loop_condition",
        6: "bytes loop_step",
        7: "bytes result",
        8: "string iter_var2",
    },
    "Type": {
        1: "bytes dyn",
        2: "int32 null",
        3: "int32 primitive",
        4: "int32 wrapper",
        5: "int32 well_known",
        6: "ListType list",
        7: "MapType map",
        8: "bytes function",
        9: "string message",
        10: "string type_param",
        11: "bytes type",
        12: "bytes error",
        14: "OpaqueType opaque",
    },
    "ListType": {1: "bytes element"},
    "MapType": {1: "bytes key", 2: "bytes value"},
    "OpaqueType": {1: "string name", 2: "repeated bytes params"},
}


@cache
def _build_classes() -> dict[str, Any]:
    # Unlike proto3, proto2 reports a field as present even if its value is zero.
    file = FileDescriptorProto(name="cel.proto", syntax="proto2")
    for message, fields in _MESSAGES.items():
        descriptor = file.message_type.add(name=message)
        for number, declaration in fields.items():
            *repeated, kind, name = declaration.split()
            label = FieldDescriptorProto.LABEL_REPEATED if repeated else FieldDescriptorProto.LABEL_OPTIONAL
            if kind in _MESSAGES:
                descriptor.field.add(number=number, name=name, label=label, type="TYPE_MESSAGE", type_name=f".{kind}")
            else:
                descriptor.field.add(number=number, name=name, label=label, type=f"TYPE_{kind.upper()}")
    pool: Any = DescriptorPool()
    pool.Add(file)
    return {message: GetMessageClass(pool.FindMessageTypeByName(message)) for message in _MESSAGES}


def parse_message(name: str, serialized: bytes) -> Any:
    """Parse one of the messages above, or raise `ValueError` if it is malformed."""
    try:
        return _build_classes()[name].FromString(serialized)
    except DecodeError as error:
        raise ValueError(f"invalid CEL syntax tree: malformed {name}") from error
