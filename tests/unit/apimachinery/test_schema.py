"""Tests for OpenAPI definition lookups."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery import schema

POD_SPEC = "io.k8s.api.core.v1.PodSpec"


def test_missing_data_file_is_reported_with_a_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(schema, "_FILE", tmp_path / "definitions")
    with pytest.raises(
        RuntimeError, match="definitions is missing; reinstall kube32-sim, or in a clone, `git restore`"
    ):
        schema.get_all_definitions.__wrapped__()


@pytest.mark.parametrize(
    ("gvk", "key"),
    [
        (("", "v1", "Pod"), "io.k8s.api.core.v1.Pod"),
        (("apps", "v1", "Deployment"), "io.k8s.api.apps.v1.Deployment"),
        (("policy", "v1", "Eviction"), "io.k8s.api.policy.v1.Eviction"),
        (("storage.k8s.io", "v1", "DeleteOptions"), "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"),
        (("apps", "v1", "Pod"), None),
    ],
)
def test_kind_maps_to_definition_key(gvk: tuple[str, str, str], key: str | None) -> None:
    assert schema.find_definition_key(*gvk) == key
    assert schema.is_registered(*gvk) is (key is not None)


def test_map_list_exposes_keys_and_patch_strategy() -> None:
    containers = schema.get_definition(POD_SPEC)["properties"]["containers"]
    assert schema.get_json_type(containers) == "array"
    assert schema.get_list_type(containers) == "map"
    assert schema.get_list_map_keys(containers) == ("name",)
    assert schema.get_patch_merge_key(containers) == "name"
    assert schema.get_patch_strategies(containers) == {"merge"}
    volumes = schema.get_definition(POD_SPEC)["properties"]["volumes"]
    assert schema.get_patch_strategies(volumes) == {"merge", "retainKeys"}


def test_atomic_list_has_no_keys_or_patch_strategy() -> None:
    args = schema.get_definition("io.k8s.api.core.v1.Container")["properties"]["args"]
    assert schema.get_list_type(args) == "atomic"
    assert schema.get_list_map_keys(args) == ()
    assert schema.get_patch_merge_key(args) is None
    assert schema.get_patch_strategies(args) == frozenset()


def test_schema_references_resolve_to_definitions() -> None:
    affinity = schema.get_definition(POD_SPEC)["properties"]["affinity"]
    assert schema.get_ref_key(affinity) == "io.k8s.api.core.v1.Affinity"
    assert "nodeAffinity" in schema.resolve_ref(affinity)["properties"]
    assert schema.resolve_ref({"type": "string"}) == {"type": "string"}
    assert schema.get_go_type_name("io.k8s.api.core.v1.Affinity") == "v1.Affinity"


def test_unknown_definition_raises_key_error() -> None:
    with pytest.raises(KeyError):
        schema.get_definition("io.k8s.nothing")
