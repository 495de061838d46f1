"""Generate the table of protobuf fields from the `generated.proto` files of a Kubernetes checkout.

Kubernetes generates those files too, with one declaration on each line and no nested messages. Reading them therefore
needs no protoc. Any other syntax is an error.
"""

import argparse
import json
import re
import sys
from pathlib import Path
from typing import NamedTuple

TABLE = Path(__file__).parents[1] / "kube32_sim/apimachinery/serializer/protobuf/fields.json"
STAGING = "staging/src/k8s.io"
OTHER_PACKAGES = (
    "apiextensions-apiserver/pkg/apis/apiextensions/v1",
    "apimachinery/pkg/apis/meta/v1beta1",
    "kube-aggregator/pkg/apis/apiregistration/v1",
)
"""The packages that the server needs besides the GA versions in `k8s.io/api`."""

_SCALARS = frozenset({"bool", "bytes", "double", "int32", "int64", "string"})
_COMMENT = re.compile(r"//[^\n]*|/\*.*?\*/", re.DOTALL)
_IMPORT = re.compile(r'^import "k8s\.io/(.+)";', re.MULTILINE)
_FIELD = re.compile(
    r"(?:optional|(?P<repeated>repeated)|map<(?P<key>\w+),) (?P<type>[\w.]+)>? (?P<name>\w+) = (?P<number>\d+);"
)


class Field(NamedTuple):
    """A field of a message. `type` is a scalar, a message's full name, `repeated X` or `map<K,V>`."""

    number: int
    name: str
    type: str


def list_proto_files(checkout: Path) -> list[Path]:
    """Return the files of the served packages and all that they import, which can include alpha versions."""
    staging = checkout / STAGING
    stable = [path for path in staging.glob("api/*/v*") if re.fullmatch(r"v\d+", path.name)]
    if not stable:
        raise ValueError(f"{staging}/api has no API groups; name the root of a kubernetes/kubernetes checkout")
    # Webhooks always exchange their AdmissionReviews as JSON.
    packages = [path for path in stable if path.parent.name != "admission"]
    packages += [staging / name for name in OTHER_PACKAGES]
    pending = {package / "generated.proto" for package in packages}
    found = set()
    while pending:
        path = pending.pop()
        found.add(path)
        pending |= {staging / name for name in _IMPORT.findall(path.read_text(encoding="utf-8"))} - found
    return sorted(found)


def read_messages(path: Path) -> dict[str, list[Field]]:
    """Return the fields of each message in a file, by its full name. Raise ValueError for unknown syntax."""
    messages: dict[str, list[Field]] = {}
    package = message = ""
    for line in map(str.strip, _COMMENT.sub("", path.read_text(encoding="utf-8")).splitlines()):
        if match := re.fullmatch(r"package ([\w.]+);", line):
            package = match[1]
        elif not message and (match := re.fullmatch(r"message (\w+) \{", line)):
            message = f"{package}.{match[1]}"
            messages[message] = []
        elif message and (match := _FIELD.fullmatch(line)):
            messages[message].append(Field(int(match["number"]), match["name"], _format_type(match, package)))
        elif line == "}":
            message = ""
        elif line and not line.startswith(("syntax ", "import ", "option ")):
            raise ValueError(f"{path}: cannot read {line!r}; add this syntax to read_messages")
    return messages


def _format_type(field: re.Match[str], package: str) -> str:
    name = field["type"].removeprefix(".")
    if name not in _SCALARS and "." not in name:
        name = f"{package}.{name}"
    if field["key"]:
        return f"map<{field['key']},{name}>"
    return f"repeated {name}" if field["repeated"] else name


def build_table(checkout: Path) -> str:
    """Return the text of the table, with one message on each line. Raise ValueError if a field's type is unknown."""
    messages = {name: fields for path in list_proto_files(checkout) for name, fields in read_messages(path).items()}
    lines = []
    for name, fields in sorted(messages.items()):
        for field in fields:
            element = re.findall(r"[\w.]+", field.type)[-1]
            if element not in _SCALARS and element not in messages:
                raise ValueError(f"{name}.{field.name}: unknown type {element}; if it is a scalar, extend _SCALARS")
        lines.append(f' "{name}": {json.dumps(sorted(fields), separators=(",", ":"))}')
    return '{"messages":{\n' + ",\n".join(lines) + "\n}}\n"


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.generate_protobuf_table", description=__doc__)
    parser.add_argument("checkout", type=Path, help="The root of a kubernetes/kubernetes checkout.")
    try:
        table = build_table(parser.parse_args(arguments).checkout)
    except (OSError, ValueError) as error:
        sys.exit(f"error: {error}")
    TABLE.write_bytes(table.encode())
    print(f"wrote {TABLE}")


if __name__ == "__main__":
    main(sys.argv[1:])
