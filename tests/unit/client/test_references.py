"""Test parsing kubectl-style object references, such as `deploy/web`."""

import pytest

from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client.references import parse_object_reference, parse_reference


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("pod/web", "pod/web in shop"),
        ("pods", "pods in shop"),
        ("po/web", "pod/web in shop"),
        ("Pod/web", "pod/web in shop"),
        ("deploy/web", "deployment/web in shop"),
        ("deployments.apps/web", "deployment/web in shop"),
        ("deployments.v1.apps/web", "deployment/web in shop"),
        ("tokenreviews", "tokenreviews"),
        ("node/esp32-0", "node/esp32-0"),
        ("events.events.k8s.io", "events in shop"),
    ],
)
def test_reference_resolves_resource_aliases(text: str, expected: str) -> None:
    assert parse_reference(build_builtin_table(), text, "shop").display_name == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "is not a valid reference"),
        ("pod/", "is not a valid reference"),
        ("/web", "is not a valid reference"),
        ("pod/a/b", "is not a valid reference"),
        ("pods", "does not name an object: use pod/NAME"),
        ("pds", "unknown resource type 'pds'; did you mean '(pods|pdb)"),
        ("deployments.batch/x", "unknown resource type 'deployments.batch'"),
    ],
)
def test_invalid_reference_is_rejected(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_object_reference(build_builtin_table(), text)


def test_group_suffix_disambiguates_resources() -> None:
    assert parse_reference(build_builtin_table(), "events.events.k8s.io").resource_type.group == "events.k8s.io"
    assert parse_reference(build_builtin_table(), "events").resource_type.group == ""
