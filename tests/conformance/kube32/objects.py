"""The paths and objects that scenarios use, and readers of their fields."""

import base64
from typing import Any, Literal

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick

NODES = "/api/v1/nodes"
NAMESPACES = "/api/v1/namespaces"
PODS = f"{NAMESPACES}/default/pods"
CONFIG_MAPS = f"{NAMESPACES}/default/configmaps"
SECRETS = f"{NAMESPACES}/default/secrets"
SERVICES = f"{NAMESPACES}/default/services"
ENDPOINTS = f"{NAMESPACES}/default/endpoints"
EVENTS = f"{NAMESPACES}/default/events"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
DAEMON_SETS = "/apis/apps/v1/namespaces/default/daemonsets"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"

ECHO = "wasm://embedded/echo"
UNREACHABLE = "node.kubernetes.io/unreachable"
PERIPHERALS = tuple(f"esp32.io/{name}" for name in ("gpio", "i2c", "uart", "adc", "rmt-tx", "rmt-rx"))
READY = {"type": "Ready", "status": "True", "reason": "KubeletReady"}

type Amounts = dict[str, Any]
type PodState = Literal["starting", "ready", "unready", "restarting", "succeeded", "failed"]

_RUNNING = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
_POD_STATES: dict[PodState, tuple[str, JsonObject]] = {
    "starting": ("Pending", {"waiting": {"reason": "ContainerCreating"}}),
    "ready": ("Running", _RUNNING),
    "unready": ("Running", _RUNNING),
    "restarting": ("Running", {"waiting": {"reason": "CrashLoopBackOff"}}),
    "succeeded": ("Succeeded", {"terminated": {"exitCode": 0, "reason": "Completed"}}),
    "failed": ("Failed", {"terminated": {"exitCode": 1, "reason": "Error"}}),
}


def manifest(kind: str, name: str, *, metadata: JsonObject | None = None, **fields: Any) -> JsonObject:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **(metadata or {})}, **fields}


def config_map(name: str, **metadata: Any) -> JsonObject:
    return manifest("ConfigMap", name, metadata=metadata, data={"key": "value"})


def service(name: str, selector: JsonObject | None, **spec: Any) -> JsonObject:
    return manifest("Service", name, spec={"selector": selector, "ports": [{"name": "web", "port": 7000}], **spec})


def lease(name: str, **spec: Any) -> JsonObject:
    return manifest("Lease", name, apiVersion="coordination.k8s.io/v1", spec={"holderIdentity": name, **spec})


def event(name: str, reason: str, **metadata: Any) -> JsonObject:
    subject = {"kind": "Pod", "name": "subject", "namespace": "default"}
    metadata = {"namespace": "default", **metadata}
    return manifest("Event", name, metadata=metadata, involvedObject=subject, reason=reason, type="Normal")


def container(requests: Amounts | None = None, limits: Amounts | None = None, **fields: Any) -> JsonObject:
    resources = {key: value for key, value in (("requests", requests), ("limits", limits)) if value is not None}
    return {"name": "main", "image": ECHO, **({"resources": resources} if resources else {}), **fields}


def pod(
    name: str = "p",
    requests: Amounts | None = None,
    limits: Amounts | None = None,
    *,
    metadata: JsonObject | None = None,
    **spec: Any,
) -> JsonObject:
    spec = {"containers": [container(requests, limits)], **spec}
    return manifest("Pod", name, metadata={"namespace": "default", **(metadata or {})}, spec=spec)


def inline_pod(name: str, module: bytes, **spec: Any) -> JsonObject:
    metadata = {"annotations": {"kube32.io/wasm-base64": base64.b64encode(module).decode()}}
    return pod(name, metadata=metadata, containers=[container({"memory": "64Ki"}, image="wasm://inline")], **spec)


def workload(kind: str, name: str, pod_spec: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Return a workload whose pods have its name in the label `app`."""
    pod_spec = {"containers": [container({"memory": "16Ki"})], **(pod_spec or {})}
    spec = {"template": {"metadata": {"labels": {"app": name}}, "spec": pod_spec}, **spec}
    if kind == "Job":
        return manifest(kind, name, apiVersion="batch/v1", metadata={"namespace": "default"}, spec=spec)
    spec = {"selector": {"matchLabels": {"app": name}}, **spec}
    return manifest(kind, name, apiVersion="apps/v1", metadata={"namespace": "default"}, spec=spec)


def node(
    name: str = "a",
    resources: Amounts | None = None,
    *,
    labels: JsonObject | None = None,
    status: JsonObject | None = None,
    **spec: Any,
) -> JsonObject:
    """Return a Ready board, by default with 4Mi of memory. A field of `status` that is None is left out."""
    resources = {"memory": "4Mi"} if resources is None else resources
    fields = {
        "conditions": [READY],
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 7000}},
        "capacity": resources,
        "allocatable": resources,
        **(status or {}),
    }
    labels = {"kubernetes.io/hostname": name, "kube32.io/board": "generic", **(labels or {})}
    status = {key: value for key, value in fields.items() if value is not None}
    return manifest("Node", name, metadata={"labels": labels}, spec=spec, status=status)


def pod_status(state: PodState, address: str) -> JsonObject:
    """Return what a kubelet reports for a pod."""
    phase, container_state = _POD_STATES[state]
    is_ready = state == "ready"
    restarts = 9 if state == "restarting" else 0
    return {
        "phase": phase,
        "podIP": address,
        "hostIP": "127.0.0.1",
        "startTime": "2026-01-01T00:00:00Z",
        "conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": str(is_ready)}],
        "containerStatuses": [
            {"name": "main", "image": ECHO, "ready": is_ready, "restartCount": restarts, "state": container_state}
        ],
    }


def get_name(obj: JsonObject) -> str:
    name: str = obj["metadata"]["name"]
    return name


def get_node(pod: JsonObject) -> str | None:
    """Return the name of a pod's node. An unbound pod has an empty name on kube32, and none on the simulator."""
    return pick(pod, "spec.nodeName") or None


def get_condition(obj: JsonObject, kind: str) -> JsonObject:
    return next((condition for condition in pick(obj, "status.conditions") or [] if condition["type"] == kind), {})


def list_conditions(obj: JsonObject) -> list[str]:
    """Return an object's conditions, as in `Ready=False NodeNotReady`."""
    conditions = pick(obj, "status.conditions") or []
    return [f"{each['type']}={each['status']} {each.get('reason', '')}".strip() for each in conditions]


def is_terminating(obj: JsonObject) -> bool:
    return pick(obj, "metadata.deletionTimestamp") is not None
