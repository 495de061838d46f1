"""Start an in-process API server, and set up the objects that many of its tests need."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.crds import CRDS, definition
from tests.support.policies import binding
from tests.support.webhook import VALIDATING, WebhookServer

POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
POLICY_BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")


def bare_cluster(**options: Any) -> Engine:
    """Return a cluster with the rules of Kubernetes, and without controllers or nodes."""
    return Engine(profile="kubernetes", controllers="none", nodes=0, **options)


async def list_names(cluster: Engine, resource: Resource, namespace: str = "") -> list[str]:
    return [item["metadata"]["name"] for item in (await cluster.client.list(resource, namespace)).items]


async def create_widget_crd(cluster: Engine, *versions: JsonObject, **fields: Any) -> JsonObject:
    return await cluster.client.create(CRDS, "", definition("widgets", "Widget", *versions, **fields))


async def enforce_policy(cluster: Engine, policy: JsonObject, **binding_fields: Any) -> None:
    """Create a ValidatingAdmissionPolicy and a binding, which by default is named `b` and denies requests."""
    await cluster.client.create(POLICY_BINDINGS, "", binding(policy["metadata"]["name"], **binding_fields))
    await cluster.client.create(POLICIES, "", policy)


async def add_unreachable_webhook(cluster: Engine, rule: JsonObject) -> None:
    """Create the ValidatingWebhookConfiguration `unreachable`, which fails the requests that match the rule."""
    await WebhookServer().configure(
        cluster, VALIDATING, "unreachable", rule, clientConfig={"url": "https://127.0.0.1:1/"}
    )


async def patch_pod_status(cluster: Engine, name: str, **status: Any) -> JsonObject:
    return await cluster.client.patch(PODS, "default", name, {"status": status}, subresource="status")


async def set_container_state(
    cluster: Engine, state: JsonObject, last: JsonObject | None = None, restarts: int = 0
) -> JsonObject:
    """Report the state and the last state of the container `c` in the pod `p`, and return the pod."""
    status = {"name": "c", "image": "i", "imageID": "", "ready": True, "restartCount": restarts}
    status |= {"state": state, "lastState": last or {}}
    return await patch_pod_status(cluster, "p", containerStatuses=[status])
