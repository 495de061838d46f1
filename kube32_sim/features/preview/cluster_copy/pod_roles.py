"""Classify pods by their state, and by what happens to them when they lose their node."""

import re

import orjson
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery.group_resources import BUDGETS
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_labels, get_nested
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_ready, list_container_statuses
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX
from kube32_sim.apis.core.pod.validation.annotations import MIRROR_POD_ANNOTATION
from kube32_sim.apis.kube32.devices import get_device_name
from kube32_sim.kubelet.state.rejection import BUS_IN_USE, INSUFFICIENT_MEMORY
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

_TOKEN_VOLUME_NAME = re.compile(rf"{TOKEN_VOLUME_PREFIX}\w+".encode())


def fingerprint_pod(pod: JsonObject) -> bytes:
    """Return JSON-like text that is equal for pods that differ only in their names and nodes."""
    annotations = {**get_annotations(pod), LAST_APPLIED: None}
    parts = [pod["metadata"]["namespace"], get_labels(pod), annotations, {**pod["spec"], "nodeName": None}]
    return _TOKEN_VOLUME_NAME.sub(b"", orjson.dumps(parts, option=orjson.OPT_SORT_KEYS))


def is_mirror_pod(pod: JsonObject) -> bool:
    """Return whether a pod stands for a static pod, which a kubelet runs from a file."""
    return MIRROR_POD_ANNOTATION in get_annotations(pod)


def is_tied_to_node(pod: JsonObject) -> bool:
    """Return whether a pod is a DaemonSet or static pod, which exists only for its node and never moves."""
    # Other projects, such as OpenKruise, have their own kind named DaemonSet, which works in the same way.
    is_custom_daemon_pod = (get_controller_of(pod) or {}).get("kind") == "DaemonSet"
    return is_daemon_pod(pod) or is_custom_daemon_pod or is_mirror_pod(pod)


def is_driver_pod(pod: JsonObject) -> bool:
    """Return whether a pod is the driver of a Device, which can run only on that Device's board."""
    return get_device_name(pod) is not None


def honors_deletion_cost(pod: JsonObject) -> bool:
    """Return whether the annotation pod-deletion-cost can make a pod's controller choose it when scaling down."""
    return (get_controller_of(pod) or {}).get("kind") in ("ReplicaSet", "ReplicationController")


def is_running_task(pod: JsonObject) -> bool:
    """Return whether a pod is running and is meant to finish, as the pod of a Job is."""
    return bool(pod["status"].get("phase") == "Running" and pod["spec"].get("restartPolicy", "Always") != "Always")


def is_waiting_for_room(pod: JsonObject) -> bool:
    """Return whether a bound pod waits for its board to free memory or a bus. Such a pod never moves by itself."""
    status = pod.get("status") or {}
    reasons = {
        status.get("reason"),
        *(get_nested(item, "state.waiting.reason") for item in list_container_statuses(status)),
    }
    return not is_finished(pod) and not reasons.isdisjoint((INSUFFICIENT_MEMORY, BUS_IN_USE))


def needs_place(pod: JsonObject) -> bool:
    """Return whether a pod waits for a node, or for room on its board."""
    return is_waiting_for_room(pod) or not (pod["spec"].get("nodeName") or is_finished(pod))


def is_refused_by_kubelet(pod: JsonObject) -> bool:
    """Return whether the kubelet of a bound pod has rejected or evicted it, or makes it wait for room."""
    return bool(pod["status"].get("reason")) or is_waiting_for_room(pod)


def is_running_but_unready(pod: JsonObject) -> bool:
    return pod["status"].get("phase") == "Running" and bool(describe_startup_problem(pod))


def describe_startup_problem(pod: JsonObject, warning: str = "") -> str:
    """Return why a bound pod has neither become ready nor succeeded, or "". `warning` is its latest Warning event."""
    status = pod["status"]
    if status.get("phase") == "Succeeded" or is_ready(pod) or is_running_task(pod):
        return ""
    if status.get("reason"):
        return f"{status['reason']}: {status.get('message', '')}"
    for container in list_container_statuses(status):
        ended = get_nested(container, "state.terminated") or get_nested(container, "lastState.terminated") or {}
        # These are the messages of containerd and runc about a program that could not be started.
        if ended.get("message", "").startswith(("failed to create containerd", "exec ")) and not container.get("ready"):
            return f"{ended.get('reason')}: {ended['message']}"
        waiting = get_nested(container, "state.waiting") or {}
        if waiting.get("message"):
            return f"{waiting.get('reason')}: {waiting['message']}"
    if status.get("phase") == "Running" and pod["spec"].get("readinessGates"):
        return "no simulated controller sets its readiness gates"
    return warning or ("it would fail" if is_finished(pod) else "it would not become ready")


def list_budgets(store: Store, pod: JsonObject) -> list[StoredObject]:
    """Return the PodDisruptionBudgets that select a pod."""
    return [
        budget
        for budget in store.list(BUDGETS, pod["metadata"]["namespace"])
        if compile_label_selector(budget.get_object().get("spec", {}).get("selector")).matches(get_labels(pod))
    ]


def list_containers(spec: JsonObject) -> list[JsonObject]:
    return [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]


def list_images(pod: JsonObject) -> list[str]:
    return sorted(container.get("image", "") for container in list_containers(pod["spec"]))


def find_running_init_container(pod: JsonObject) -> str:
    """Return the name of a running init container that is not a sidecar, or ""."""
    sidecars = {
        item["name"] for item in pod["spec"].get("initContainers") or () if item.get("restartPolicy") == "Always"
    }
    statuses = pod["status"].get("initContainerStatuses", ())
    return next((item["name"] for item in statuses if "running" in item["state"] and item["name"] not in sidecars), "")
