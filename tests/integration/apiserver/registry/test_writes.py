"""Test the registry's write path: step order, dry runs, conflicts, names and preconditions."""

import asyncio
import copy
from collections.abc import Callable
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import MAX_ERROR_TEXT_LENGTH, ApiError
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import PluginChain
from kube32_sim.apiserver.registry import prepare, subresources
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.write import KindHook
from kube32_sim.client import BUDGETS, CONFIG_MAPS, NAMESPACES, NODES, PODS, RESOURCE_CLAIMS, SERVICES, Resource
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import create_widget_crd, patch_pod_status
from tests.support.crds import ANY_OBJECT_SCHEMA, CRDS, object_schema, version
from tests.support.objects import config_map, node, pod, service, with_metadata
from tests.support.restart import contents
from tests.support.webhook import expect_api_error


async def test_write_steps_run_in_order(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[str] = []

    def spy(step: str, real: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **kwargs: Any) -> Any:
            steps.append(step)
            return real(*arguments, **kwargs)

        return call

    strategy = write_request(cluster, CONFIG_MAPS).resource_type.strategy
    for name in ("set_defaults", "prepare_create", "validate", "get_warnings", "prepare_update", "validate_update"):
        monkeypatch.setattr(strategy, name, spy(name, getattr(strategy, name)))
    for name in ("mutate", "validate"):
        monkeypatch.setattr(PluginChain, name, spy(f"admission.{name}", getattr(PluginChain, name)))
    for name in ("validate_metadata", "validate_metadata_update"):
        monkeypatch.setattr(prepare, name, spy(name, getattr(prepare, name)))
    hook = cluster.registry.service_allocation
    monkeypatch.setattr(hook, "applies_to", lambda resource_type: True)
    for name in ("prepare", "commit", "after_create"):
        monkeypatch.setattr(hook, name, spy(f"hook.{name}", getattr(KindHook(), name)))
    cluster.registry.planner._plans.clear()
    cluster.store.subscribe(lambda event: steps.append(event.type))
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    assert steps == [
        "hook.prepare",
        "set_defaults",
        "admission.mutate",
        "prepare_create",
        "validate_metadata",
        "validate",
        "get_warnings",
        "admission.validate",
        "hook.commit",
        "ADDED",
        "hook.after_create",
    ]
    steps.clear()
    await cluster.client.update(CONFIG_MAPS, "default", config_map("a", k="v"))
    assert [step for step in steps if step != "validate"] == [
        "hook.prepare",
        "set_defaults",
        "admission.mutate",
        "prepare_update",
        "validate_update",
        "validate_metadata_update",
        "get_warnings",
        "admission.validate",
        "hook.commit",
        "MODIFIED",
    ]


def capture_state(cluster: Engine) -> tuple[Any, ...]:
    """Capture all state that a write could change."""
    registry: Any = cluster.registry
    allocators = registry.service_allocation._allocators
    scheduler = registry.pod_binding.binder
    return (
        cluster.store.revision,
        contents(cluster),
        dict(allocators._taken),
        dict(allocators._node_ports._allocated),
        scheduler.cache.position,
        sorted(scheduler.cache.waiting),
    )


async def test_dry_run_has_no_side_effects(scheduling: Engine) -> None:
    cluster, client, registry = scheduling, scheduling.client, scheduling.registry
    await client.create(NODES, "", node("n1"))
    await client.create(PODS, "default", pod("there", labels={"app": "x"}))
    await client.create(PODS, "default", pod("unbound", spec={"nodeSelector": {"pool": "spare"}}))
    # A pending pod would get an event on every retry.
    await client.patch(PODS, "default", "unbound", {"status": {"phase": "Failed"}}, subresource="status")
    await client.create(SERVICES, "default", service("there", {"app": "x"}))
    await client.create(NAMESPACES, "", {"metadata": {"name": "there"}})
    budget = {"metadata": {"name": "b"}, "spec": {"selector": {"matchLabels": {"app": "x"}}, "minAvailable": 0}}
    await client.create(BUDGETS, "default", budget)
    await patch_pod_status(cluster, "there", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    await scheduling.clock.advance(5)  # type: ignore[attr-defined]
    assert (await client.get(BUDGETS, "default", "b"))["status"]["disruptionsAllowed"] == 1
    before = capture_state(cluster)

    def dry(resource: Resource, name: str = "", subresource: str = "") -> WriteRequest:
        return write_request(cluster, resource, name, subresource, dry_run=True)

    def changed(current: JsonObject) -> JsonObject:
        return with_metadata(copy.deepcopy(current), labels={"changed": "yes"})

    result = await registry.create(dry(PODS), pod("new"))
    assert result.stored is None
    assert result.get_object()["metadata"]["uid"]
    balanced = service("new", {"a": "b"}, type="LoadBalancer", externalTrafficPolicy="Local")
    assert (await registry.create(dry(SERVICES), balanced)).get_object()["spec"]["clusterIP"].startswith("10.96.")
    await registry.create(dry(NAMESPACES), {"metadata": {"generateName": "x-"}})
    for resource, name in ((PODS, "there"), (SERVICES, "there"), (NAMESPACES, "there"), (NODES, "n1")):
        patched = await registry.patch(dry(resource, name), changed)
        assert patched.get_object()["metadata"]["labels"]["changed"] == "yes"
        await registry.delete(write_request(cluster, resource, name), DeleteOptions(dry_run=True))

    def exposed(current: JsonObject) -> JsonObject:
        result: JsonObject = copy.deepcopy(current)
        result["spec"]["type"] = "NodePort"
        return result

    assert (await registry.patch(dry(SERVICES, "there"), exposed)).get_object()["spec"]["ports"][0]["nodePort"]
    items = cluster.store.list(("", "pods"))
    await registry.delete_collection(write_request(cluster, PODS), items, DeleteOptions(dry_run=True))
    await subresources.create(registry, dry(PODS, "there", "eviction"), {"metadata": {"name": "there"}})
    evicted = {"metadata": {"name": "there"}, "deleteOptions": {"dryRun": ["All"]}}
    await subresources.create(registry, write_request(cluster, PODS, "there", "eviction"), evicted)
    binding = {"metadata": {"name": "unbound"}, "target": {"name": "n1"}}
    await subresources.create(registry, dry(PODS, "unbound", "binding"), binding)
    binding = binding | {"metadata": {"name": "there"}}
    error = await expect_api_error(subresources.create(registry, dry(PODS, "there", "binding"), binding))
    assert error.code == 409
    assert capture_state(cluster) == before
    await scheduling.clock.advance(5)  # type: ignore[attr-defined]
    assert capture_state(cluster) == before


async def test_dry_run_returns_same_errors_as_real_write(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    registry = cluster.registry
    dry = write_request(cluster, CONFIG_MAPS, dry_run=True)
    assert (await expect_api_error(registry.create(dry, config_map("a")))).reason == "AlreadyExists"
    assert (await expect_api_error(registry.create(dry, config_map("A!")))).reason == "Invalid"
    stale = config_map("a") | {"metadata": {"name": "a", "resourceVersion": "1"}}
    assert (
        await expect_api_error(registry.update(write_request(cluster, CONFIG_MAPS, "a", dry_run=True), stale))
    ).reason == "Conflict"
    missing = write_request(cluster, CONFIG_MAPS, "b", dry_run=True)
    assert (await expect_api_error(registry.delete(missing, DeleteOptions(dry_run=True)))).reason == "NotFound"


async def test_only_one_concurrent_update_succeeds(cluster: Engine) -> None:
    created = await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))

    async def update(value: str) -> str:
        try:
            await cluster.client.update(CONFIG_MAPS, "default", created | {"data": {"k": value}})
        except ApiError as error:
            return error.reason
        return value

    outcomes = await asyncio.gather(*(update(str(number)) for number in range(10)))
    assert sorted(outcomes)[1:] == ["Conflict"] * 9
    stored = await cluster.client.get(CONFIG_MAPS, "default", "a")
    assert stored["data"]["k"] == sorted(outcomes)[0]


async def test_update_without_resource_version_overwrites(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a", k="1"))
    await cluster.client.update(CONFIG_MAPS, "default", config_map("a", l="2"))
    assert (await cluster.client.get(CONFIG_MAPS, "default", "a"))["data"] == {"l": "2"}


async def test_in_process_patch_checks_resource_version(cluster: Engine) -> None:
    created = await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    patch = {"metadata": {"resourceVersion": created["metadata"]["resourceVersion"]}, "data": {"k": "1"}}
    await cluster.client.patch(CONFIG_MAPS, "default", "a", patch)
    assert (await expect_api_error(cluster.client.patch(CONFIG_MAPS, "default", "a", patch))).reason == "Conflict"


async def test_noop_write_creates_no_revision(cluster: Engine) -> None:
    created = await cluster.client.create(CONFIG_MAPS, "default", config_map("a", k="1"))
    before = cluster.store.revision
    again = await cluster.client.update(CONFIG_MAPS, "default", created)
    patched = await cluster.client.patch(CONFIG_MAPS, "default", "a", {"data": {"k": "1", "gone": None}})
    assert again == patched == created
    assert cluster.store.revision == before


@pytest.mark.parametrize(("old", "new"), [(True, 1), (False, 0), (1, 1.5), ([True], [1]), ({"a": 0}, {"a": False})])
async def test_change_detection_distinguishes_json_types(cluster: Engine, old: Any, new: Any) -> None:
    """Python treats some distinct JSON values as equal, such as true and 1."""
    field = {"default": old, "x-kubernetes-preserve-unknown-fields": True}
    await create_widget_crd(cluster, version(schema=ANY_OBJECT_SCHEMA | object_schema(f=field)))
    before = cluster.store.revision
    current = await cluster.client.get(CRDS, "", "widgets.example.com")
    field = current["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["f"]
    field["default"] = new
    changed = await cluster.client.update(CRDS, "", current)
    assert cluster.store.revision == before + 1
    stored = changed["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["f"]["default"]
    assert type(stored) is type(new)
    assert stored == new


def script_suffixes(cluster: Engine, monkeypatch: pytest.MonkeyPatch, *suffixes: str) -> None:
    remaining = iter(suffixes)
    monkeypatch.setattr(type(cluster.ids), "generate_suffix", lambda *arguments: next(remaining))


async def test_generate_name_retries_on_collision(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    script_suffixes(cluster, monkeypatch, "aaaaa", "aaaaa", "aaaaa", "bbbbb")
    given = {"metadata": {"generateName": "n-"}}
    first = await cluster.client.create(NAMESPACES, "", given)
    second = await cluster.client.create(NAMESPACES, "", given)
    assert [created["metadata"]["name"] for created in (first, second)] == ["n-aaaaa", "n-bbbbb"]
    assert second["metadata"]["labels"]["kubernetes.io/metadata.name"] == "n-bbbbb"
    assert second["metadata"]["generateName"] == "n-"


async def test_generate_name_fails_after_eight_collisions(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    script_suffixes(cluster, monkeypatch, *["aaaaa"] * 9)
    await cluster.client.create(PODS, "default", pod(generateName="p-"))
    before = cluster.store.revision
    error = await expect_api_error(cluster.client.create(PODS, "default", pod(generateName="p-")))
    assert (error.code, error.reason) == (409, "AlreadyExists")
    assert cluster.store.revision == before


async def test_generated_name_is_truncated_to_63_characters(cluster: Engine) -> None:
    created = await cluster.client.create(PODS, "default", pod(generateName="x" * 80))
    assert len(created["metadata"]["name"]) == 63


@pytest.mark.parametrize("key", ["uid", "resourceVersion"])
async def test_delete_checks_a_single_precondition(cluster: Engine, key: str) -> None:
    created = await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    with pytest.raises(ApiError, match=r"in the precondition \(12345\)"):
        await cluster.client.delete(CONFIG_MAPS, "default", "a", options={"preconditions": {key: "12345"}})
    await cluster.client.delete(CONFIG_MAPS, "default", "a", options={"preconditions": {key: created["metadata"][key]}})
    assert (await expect_api_error(cluster.client.get(CONFIG_MAPS, "default", "a"))).reason == "NotFound"


async def test_validation_error_message_is_size_limited(cluster: Engine) -> None:
    owners = [{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": str(n), "controller": True} for n in range(3000)]
    obj = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "many", "ownerReferences": owners}}
    error = await expect_api_error(cluster.client.create(CONFIG_MAPS, "default", obj))
    assert error.code == 422
    assert len(error.message) < 4 * MAX_ERROR_TEXT_LENGTH


@pytest.mark.parametrize(
    ("resource", "key"),
    [(SERVICES, "services/specs/default/x"), (Resource("", "v1", "limitranges"), "limitranges/default/x")],
)
async def test_update_of_missing_object_with_uid_conflicts_only_if_it_could_create(
    cluster: Engine, resource: Resource, key: str
) -> None:
    body = {"metadata": {"name": "x", "uid": "old"}}
    error = await expect_api_error(cluster.registry.update(write_request(cluster, resource, "x"), body))
    assert error.code == 409
    assert f"Code: 4, Key: /registry/{key}, ResourceVersion: 0, AdditionalErrorMsg" in error.message
    assert error.message.endswith("Precondition failed: UID in precondition: old, UID in object meta: ")
    assert (await expect_api_error(cluster.registry.update(write_request(cluster, CONFIG_MAPS, "x"), body))).code == 404


@pytest.mark.parametrize("name", ["", None])
async def test_patch_cannot_remove_name(cluster: Engine, name: str | None) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    error = await expect_api_error(cluster.client.patch(CONFIG_MAPS, "default", "a", {"metadata": {"name": name}}))
    message = "the name of the object (a based on URL) was undeterminable: name must be provided"
    assert (error.code, error.message) == (400, message)


async def test_namespace_mismatch_is_reported_before_name_mismatch(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("a"))
    wrong = {"metadata": {"name": "b", "namespace": "other"}}
    for call in (
        cluster.client.patch(CONFIG_MAPS, "default", "a", wrong),
        cluster.registry.update(write_request(cluster, CONFIG_MAPS, "a"), wrong),
    ):
        assert "the namespace of the provided object does not match" in (await expect_api_error(call)).message


async def test_status_patch_defaults_the_tolerations_of_an_allocation(cluster: Engine) -> None:
    spec = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "c"}}]}}
    await cluster.client.create(RESOURCE_CLAIMS, "default", {"metadata": {"name": "c"}, "spec": spec})
    result = {"request": "r", "driver": "d.io", "pool": "p", "device": "d", "tolerations": [{"key": "k"}]}
    patch = {"status": {"allocation": {"devices": {"results": [result]}}}}
    claim = await cluster.client.patch(RESOURCE_CLAIMS, "default", "c", patch, subresource="status")
    assert await cluster.client.update(RESOURCE_CLAIMS, "default", claim, subresource="status") == claim
    assert claim["status"]["allocation"]["devices"]["results"][0]["tolerations"] == [{"key": "k", "operator": "Equal"}]


async def test_uid_conflict_names_the_upstream_storage_key_of_a_node(cluster: Engine) -> None:
    created = await cluster.client.create(NODES, "", node("x"))
    error = await expect_api_error(cluster.client.update(NODES, "", with_metadata(created, uid="other")))
    assert "Key: /registry/minions/x," in error.message
