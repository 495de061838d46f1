"""Test that the caches of a process save work, and carry no state from one cluster to another."""

from unittest.mock import Mock

import aiohttp
import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.leniency import SD_SOURCE, run_validation
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.apimachinery.util.caches import ContentCache
from kube32_sim.apis.apiextensions.validation import schemas
from kube32_sim.apis.apiextensions.validation.openapi import ValidationOptions
from kube32_sim.apiserver.endpoints.openapi import documents
from kube32_sim.apiserver.registry import field_manager
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from tests.support.crd_objects import with_fields

CRDS = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
PADDING = b"#" * 5000 + b"\n"  # Small documents are not cached.


@pytest.fixture(autouse=True)
def empty_caches(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((yamltext, "_PARSED"), (schemas, "_VALID_SCHEMAS"), (documents, "_SHARED_BODIES")):
        monkeypatch.setattr(module, name, ContentCache(32 << 20))


def spy(monkeypatch: pytest.MonkeyPatch, module: object, name: str) -> Mock:
    mock = Mock(wraps=getattr(module, name))
    monkeypatch.setattr(module, name, mock)
    return mock


def test_cached_yaml_is_a_copy_with_the_same_warnings(monkeypatch: pytest.MonkeyPatch) -> None:
    parse = spy(monkeypatch, yamltext, "_parse_events")
    for _ in range(3):
        value, warnings = yamltext.loads(PADDING + b"a: [1]\na: [2]")
        assert (value["a"].pop(), warnings.pop()) == (2, 'line 3: key "a" already set in map')
    assert parse.call_count == 1


async def create_crd(max_length: int) -> list[str]:
    """Create a CRD in a new cluster, and return the warnings."""
    warnings: list[str] = []
    field = {"type": "string", "format": "colour", "default": "red", "maxLength": max_length}
    async with Engine(clock="virtual", nodes=0) as cluster:
        client = cluster.client.with_identity("test", warn=lambda _type, _name, texts: warnings.extend(texts))
        await client.create(CRDS, "", with_fields(colour=field))
    return warnings


async def test_later_cluster_checks_only_a_changed_crd_and_repeats_warnings(monkeypatch: pytest.MonkeyPatch) -> None:
    check = spy(monkeypatch, schemas, "_check_schema")
    assert await create_crd(3) == await create_crd(3) == ['unrecognized format "colour"']
    assert check.call_count == 1
    for _ in range(2):
        with pytest.raises(ApiError, match="default"):
            await create_crd(2)


def test_later_cluster_checks_the_types_only_of_a_changed_applied_crd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(field_manager, "_WELL_TYPED_CRDS", ContentCache(1 << 20))
    check = spy(monkeypatch, field_manager, "validate_value")
    for _ in range(2):
        with Cluster(clock="virtual", nodes=0) as cluster:
            cluster.apply(with_fields(size={"type": "string"}))
            with pytest.raises(ApiError, match="field not declared"):
                cluster.apply(with_fields(size={"typo": "string"}))
    assert check.call_count == 3


def test_schema_is_checked_again_under_other_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    check = spy(monkeypatch, schemas, "_check_schema")
    usual = {"status": False, "options": ValidationOptions(), "old": None}
    for change in ({}, {"status": True}, {"options": ValidationOptions(require_known_types=False)}, {"old": {}}):
        assert schemas.validate_schema({"type": "object"}, "", **usual | change) == []
    run_validation(lambda: schemas.validate_schema({"type": "object"}, "", **usual), lenient=True)
    assert check.call_count == 5


async def fetch_document(path: str, profile: str, field: str) -> str:
    async with Engine(profile=profile, clock="virtual", nodes=0) as cluster:
        await cluster.client.create(CRDS, "", with_fields(**{field: {"type": "string"}}))
        async with aiohttp.request("GET", f"{cluster.url}/openapi/{path}", raise_for_status=True) as response:
            return await response.text()


@pytest.mark.parametrize("path", ["v3/apis/g.example.com/v1", pytest.param("v2", marks=pytest.mark.slow)])
async def test_only_clusters_with_equal_crds_share_an_openapi_document(
    path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    build = spy(monkeypatch, documents, "_build_document")
    assert await fetch_document(path, "kube32", "alpha1x") == await fetch_document(path, "kube32", "alpha1x")
    assert build.call_count == 1
    assert "alpha2x" in await fetch_document(path, "kube32", "alpha2x")


@pytest.mark.slow
async def test_profiles_do_not_share_an_openapi_document() -> None:
    assert SD_SOURCE in await fetch_document("v3/apis/apps/v1", "kube32", "size")
    assert SD_SOURCE not in await fetch_document("v3/apis/apps/v1", "kubernetes", "size")
