"""Types and field names for checking CEL expressions, defined without importing the CEL library."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

RESERVED_WORDS = frozenset(
    (
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function"),
        *("if", "import", "let", "loop", "package", "namespace", "return", "var", "void", "while"),
    )
)

_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile("__|[./-]")
_UNESCAPES = {escape: text for text, escape in _ESCAPES.items()} | {f"__{word}__": word for word in RESERVED_WORDS}
_ESCAPE_SEQUENCE = re.compile("__[a-z]+__")
_PROPERTY = re.compile(r"[A-Za-z_./-][A-Za-z0-9_./-]*")


def escape_property_name(name: str) -> str | None:
    """Escape a property name as a CEL identifier (`a-b` becomes `a__dash__b`), or return None if impossible."""
    if name in RESERVED_WORDS:
        return f"__{name}__"
    return _ESCAPED.sub(lambda match: _ESCAPES[match[0]], name) if _PROPERTY.fullmatch(name) else None


def unescape_property_name(identifier: str) -> str:
    """Return the property name for a CEL identifier. Text that is not an escape sequence is kept."""
    if "__" not in identifier:
        return identifier
    return _ESCAPE_SEQUENCE.sub(lambda match: _UNESCAPES.get(match[0], match[0]), identifier)


@dataclass(frozen=True, slots=True)
class CelType:
    """A CEL type. Types are equal if they have the same name and parameters.

    Attributes:
        name: The CEL name, such as `int`, `list` or `google.protobuf.Timestamp`.
        parameters: The type parameters of `list`, `map` and `optional_type`.
        fields: The fields of an object type, by escaped CEL identifier.
    """

    name: str
    parameters: tuple[CelType, ...] = ()
    fields: Mapping[str, CelType] | None = field(default=None, compare=False)

    def __str__(self) -> str:
        """Format the type for a function signature: `map<string, list<int>>`."""
        return f"{self.name}<{', '.join(map(str, self.parameters))}>" if self.parameters else self.name

    def format_name(self) -> str:
        """Format the type as in Kubernetes error messages: `map(string, list(int))`."""
        if not self.parameters:
            return self.name
        return f"{self.name}({', '.join(part.format_name() for part in self.parameters)})"


DYN = CelType("dyn")
NULL = CelType("null")
BOOL = CelType("bool")
INT = CelType("int")
UINT = CelType("uint")
DOUBLE = CelType("double")
STRING = CelType("string")
BYTES = CelType("bytes")
TIMESTAMP = CelType("google.protobuf.Timestamp")
DURATION = CelType("google.protobuf.Duration")
AUTHORIZER = CelType("kubernetes.authorization.Authorizer")
RESOURCE_CHECK = CelType("kubernetes.authorization.ResourceCheck")


def build_list_type(element: CelType) -> CelType:
    return CelType("list", (element,))


def build_map_type(value: CelType) -> CelType:
    return CelType("map", (STRING, value))


def build_optional_type(value: CelType) -> CelType:
    return CelType("optional_type", (value,))


def build_object_type(name: str, fields: Mapping[str, CelType]) -> CelType:
    """Create an object type. Its dotted name must be unique within an environment."""
    return CelType(name, (), fields)


LIST_STRING = build_list_type(STRING)

_LIBRARY_NAMES = {"TIMESTAMP": TIMESTAMP.name, "DURATION": DURATION.name}
_BUILTIN_NAMES = ("DYN", "NULL", "BOOL", "INT", "UINT", "DOUBLE", "STRING", "BYTES", "LIST", "MAP", "TYPE")
_LIBRARY_NAMES.update({name: name.lower() for name in _BUILTIN_NAMES})


def parse_type(text: str, objects: Mapping[str, CelType]) -> CelType:
    """Parse a type in the library's notation, such as `LIST<DYN>`, resolving object types in `objects`."""
    name, opened, rest = text.partition("<")
    name = _LIBRARY_NAMES.get(name, name)
    if not opened:
        return objects.get(name) or CelType(name)
    return CelType(name, tuple(parse_type(part, objects) for part in _split_parameters(rest.removesuffix(">"))))


def _split_parameters(text: str) -> list[str]:
    """Split type parameters at the commas that are not inside angle brackets."""
    parts = []
    depth = 0
    start = 0
    for position, letter in enumerate(text):
        depth += (letter == "<") - (letter == ">")
        if letter == "," and depth == 0:
            parts.append(text[start:position].strip())
            start = position + 1
    return [*parts, text[start:].strip()]
