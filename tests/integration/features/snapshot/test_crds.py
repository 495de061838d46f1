"""Test saving custom resources, and importing CRDs that have incomplete status or invalid fields."""

from collections.abc import Iterator
from copy import deepcopy
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import CommandError
from tests.support.crds import CRDS, definition_manifest, object_schema, version
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import by_identity, load_objects, owner_reference, save_all

THINGS = Resource("example.com", "v1", "things")
SCHEMA = object_schema(spec=object_schema(size={"type": "integer"}))
SCALE = {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}
COLUMN = {"name": "Size", "type": "integer", "jsonPath": ".spec.size"}
VERSION = version(
    schema=SCHEMA,
    subresources={"status": {}, "scale": SCALE},
    additionalPrinterColumns=[COLUMN],
    selectableFields=[{"jsonPath": ".spec.size"}],
)
DEFINITION = definition_manifest("things", "Thing", VERSION)
DEFINITION["spec"]["names"] |= {"singular": "thing", "listKind": "ThingList"}
THING = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a", "namespace": "default"}}
EMPTY_NAMES = {"kind": "", "plural": ""}
FULL_NAMES = DEFINITION["spec"]["names"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "status",
    [
        None,
        {},
        {"storedVersions": ["v1"]},
        {"acceptedNames": EMPTY_NAMES, "conditions": [], "storedVersions": []},
        {"acceptedNames": {"plural": "things"}},
        {"acceptedNames": {"kind": "Thing"}, "storedVersions": ["v1"]},
        {"acceptedNames": FULL_NAMES, "storedVersions": ["v1"]},
    ],
)
async def test_crd_and_its_objects_load_with_any_status(cluster: Engine, status: JsonObject | None) -> None:
    definition = deepcopy(DEFINITION) if status is None else {**deepcopy(DEFINITION), "status": status}
    objects = [definition, THING]
    dry_run = await load_objects(cluster, objects, dry_run=True)
    assert (dry_run.loaded, dry_run.notes) == (2, [])
    result = await load_objects(cluster, objects)
    assert (result.loaded, result.notes) == (2, [])
    assert [item["metadata"]["name"] for item in (await cluster.client.list(THINGS, "default")).items] == ["a"]


async def test_existing_crd_conflicts_only_if_its_spec_differs(cluster: Engine) -> None:
    await load_objects(cluster, [DEFINITION])
    assert (await load_objects(cluster, [DEFINITION, THING])).loaded == 1
    with pytest.raises(CommandError, match="already exists"):
        await load_objects(cluster, [definition_manifest("things", "Thing")])
    uid = (await cluster.client.get(CRDS, "", "things.example.com"))["metadata"]["uid"]
    assert (await load_objects(cluster, [definition_manifest("things", "Thing")], on_conflict="Replace")).replaced == 1
    assert (await cluster.client.get(CRDS, "", "things.example.com"))["metadata"]["uid"] == uid


async def test_existing_crd_conflicts_if_a_default_is_true_instead_of_1(cluster: Engine) -> None:
    def define(default: object) -> JsonObject:
        spec = {"x-kubernetes-preserve-unknown-fields": True, "default": default}
        return definition_manifest("things", "Thing", version(schema=object_schema(spec=spec)))

    await load_objects(cluster, [define(1)])
    with pytest.raises(CommandError, match="already exists"):
        await load_objects(cluster, [define(True)])


async def create_thing_with_two_versions(cluster: Engine, *, served: tuple[bool, bool]) -> None:
    """Create a Thing that is stored as v1, with a field that the preferred version v2 lacks."""
    other = version("v2", schema=object_schema(spec=object_schema()), stored=False)
    await cluster.client.create(CRDS, "", definition_manifest("things", "Thing", version(schema=SCHEMA), other))
    await cluster.client.create(THINGS, "default", THING | {"spec": {"size": 3}})
    versions = [version(schema=SCHEMA, served=served[0]), other | {"served": served[1]}]
    await cluster.client.patch(CRDS, "", "things.example.com", {"spec": {"versions": versions}})


async def test_custom_resource_is_saved_in_its_storage_version(cluster: Engine) -> None:
    await create_thing_with_two_versions(cluster, served=(True, True))
    header, *objects = await save_all(cluster)
    assert by_identity(objects)["Thing", "default", "a"]["spec"] == {"size": 3}
    assert header["spec"]["complete"] is True


async def test_save_names_a_storage_version_that_is_not_served(cluster: Engine) -> None:
    await create_thing_with_two_versions(cluster, served=(False, True))
    header, *objects = await save_all(cluster)
    assert by_identity(objects)["Thing", "default", "a"]["apiVersion"] == "example.com/v2"
    assert header["spec"]["leftOut"] == [
        "things.example.com: saved as v2, because the storage version v1 is not served; "
        "any fields that only v1 has are left out"
    ]


async def test_save_names_a_crd_without_a_served_version(cluster: Engine) -> None:
    await create_thing_with_two_versions(cluster, served=(False, False))
    header, *_ = await save_all(cluster)
    assert header["spec"]["leftOut"] == ["things.example.com: any objects are left out, because no version is served"]
    assert header["spec"]["complete"] is False


async def test_dependent_of_a_left_out_object_survives_when_its_version_is_served_again(cluster: Engine) -> None:
    owner = owner_reference("a", "left-out") | {"apiVersion": "example.com/v1", "kind": "Thing"}
    unserved = definition_manifest("things", "Thing", version(served=False))
    await load_objects(cluster, [unserved, namespaced_config_map("child", ownerReferences=[owner])])
    await cluster.client.patch(CRDS, "", "things.example.com", {"spec": {"versions": [version()]}})
    await cluster.advance("1m")
    assert "ownerReferences" not in (await cluster.client.get(CONFIG_MAPS, "default", "child"))["metadata"]


def corruptions(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[tuple[Any, ...], Any]]:
    """Yield (path, copy) pairs in which one nested value is removed or replaced."""
    parts = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, inner in parts:
        for other in (None, 7, "x", {}, []):
            changed = deepcopy(value)
            changed[key] = other
            yield (*path, key, other), changed
        without = deepcopy(value)
        del without[key]
        yield (*path, key), without
        for location, corrupted in corruptions(inner, (*path, key)):
            changed = deepcopy(value)
            changed[key] = corrupted
            yield location, changed


@pytest.mark.slow
async def test_malformed_crd_fails_with_clean_error(cluster: Engine) -> None:
    errors: dict[str, str] = {}
    for location, definition in corruptions(DEFINITION):
        try:
            await load_objects(cluster, [definition, THING], dry_run=True)
        except CommandError as error:
            errors[str(location)] = str(error)
        except ApiError as error:
            errors[str(location)] = f"{error.code} {error.message}"
    assert len(errors) > 100
    assert not [(location, text) for location, text in errors.items() if "nothing was loaded" not in text]
