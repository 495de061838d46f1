"""CRDs that change or are deleted while an admission webhook call is in flight."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.webhook import MUTATING, VALIDATING, WebhookServer, expect_api_error, patch_response, rule

WIDGETS = crd_resource()
NAME = "widgets.example.com"
ALL_WIDGETS = rule(["widgets"], ["*"], "example.com")
ORIGINAL_VERSION = version(schema=object_schema(spec=object_schema(a={"type": "integer"}, b={"type": "integer"})))
UPDATED_VERSION = version(
    schema=object_schema(spec=object_schema(a={"type": "integer"}, c={"type": "integer", "default": 3}))
)


@pytest.mark.parametrize("recreated_scope", [None, "Namespaced", "Cluster"])
async def test_create_fails_if_crd_is_deleted_during_admission(
    bare: Engine, hook: WebhookServer, recreated_scope: str | None
) -> None:
    """Otherwise the orphaned object would reappear under the next CRD with the same name."""
    await create_widget_crd(bare)

    async def admit(_: JsonObject) -> JsonObject:
        await bare.client.delete(CRDS, "", NAME)
        if recreated_scope:
            await bare.client.create(CRDS, "", definition(scope=recreated_scope))
        return {"allowed": True}

    await hook.configure(bare, VALIDATING, "v", ALL_WIDGETS, handler=admit)
    assert (await expect_api_error(bare.client.create(WIDGETS, "default", custom_object("a")))).code == 404
    assert bare.store.count(("example.com", "widgets")) == 0


@pytest.mark.parametrize("verb", ["create", "patch"])
async def test_stored_object_uses_schema_updated_during_admission(bare: Engine, hook: WebhookServer, verb: str) -> None:
    await create_widget_crd(bare, ORIGINAL_VERSION)
    await bare.client.create(WIDGETS, "default", custom_object("old", spec={"a": 1, "b": 1}))

    async def admit(_: JsonObject) -> JsonObject:
        await bare.client.patch(CRDS, "", NAME, {"spec": {"versions": [UPDATED_VERSION]}})
        return {"allowed": True}

    await hook.configure(bare, VALIDATING, "v", ALL_WIDGETS, handler=admit)
    if verb == "create":
        await bare.client.create(WIDGETS, "default", custom_object("new", spec={"a": 2, "b": 2}))
    else:
        await bare.client.patch(WIDGETS, "default", "old", {"spec": {"a": 2, "b": 2}})
    name = "new" if verb == "create" else "old"
    assert (await bare.client.get(WIDGETS, "default", name))["spec"] == {"a": 2, "c": 3}


async def test_webhook_that_resets_crd_status_does_not_cause_endless_retries(bare: Engine, hook: WebhookServer) -> None:
    status = {"conditions": [], "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": ["v1"]}
    reset_status = patch_response({"op": "add", "path": "/status", "value": status})
    definitions = rule(["customresourcedefinitions/status"], ["*"], "apiextensions.k8s.io")
    await hook.configure(bare, MUTATING, "m", definitions, handler=lambda _: reset_status)
    await create_widget_crd(bare)
    assert len(hook.reviews) < 20
    await bare.client.delete(MUTATING, "", "m")
    await bare.client.patch(CRDS, "", NAME, {"metadata": {"labels": {"a": "b"}}})
    await bare.client.create(WIDGETS, "default", custom_object("a"))
