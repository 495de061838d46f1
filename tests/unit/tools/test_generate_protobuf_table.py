"""Test the generator of the protobuf table on a miniature Kubernetes checkout."""

import json
from pathlib import Path

import pytest

from tools.generate_protobuf_table import OTHER_PACKAGES, STAGING, build_table, main


def write_checkout(root: Path, *fields: str) -> Path:
    """Write a checkout in which a GA and a beta version define a message with these fields."""
    files = dict.fromkeys(OTHER_PACKAGES, "")
    for version in ("v1", "v1beta1"):
        lines = ["/* A\nlicense. */", f"package apps.{version};", "// Matches /* too.", "message Set {", *fields, "}"]
        files[f"api/apps/{version}"] = "\n".join(lines)
    for package, text in files.items():
        (root / STAGING / package).mkdir(parents=True)
        (root / STAGING / package / "generated.proto").write_text(text)
    return root


def test_table_lists_the_fields_of_ga_versions_by_number(tmp_path: Path) -> None:
    fields = ("map<string, .apps.v1.Set> named = 10;", "optional int32 size = 1;", "repeated Set items = 2;")
    assert json.loads(build_table(write_checkout(tmp_path, *fields)))["messages"] == {
        "apps.v1.Set": [
            [1, "size", "int32"],
            [2, "items", "repeated apps.v1.Set"],
            [10, "named", "map<string,apps.v1.Set>"],
        ]
    }


def test_table_includes_a_beta_version_that_a_ga_version_imports(tmp_path: Path) -> None:
    table = build_table(write_checkout(tmp_path, 'import "k8s.io/api/apps/v1beta1/generated.proto";'))
    assert list(json.loads(table)["messages"]) == ["apps.v1.Set", "apps.v1beta1.Set"]


@pytest.mark.parametrize(
    ("line", "error"),
    [("message Inner {", "cannot read 'message Inner {'"), ("optional .a.B b = 1;", "Set.b: unknown type a.B")],
)
def test_unknown_syntax_or_type_is_an_error(line: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=error):
        build_table(write_checkout(tmp_path, line))


def test_directory_that_is_no_checkout_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match="name the root of a kubernetes/kubernetes checkout"):
        main([str(tmp_path)])
