"""Predicates for the lifecycle state and readiness of pods."""

from collections.abc import Iterator

from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED

SYSTEM_CRITICAL_PRIORITY = 2_000_000_000
SCHEDULER_NAMES = frozenset(("", "default-scheduler"))
"""Values of `spec.schedulerName` that the built-in scheduler handles."""
ORDINARY_WAITS = (None, "", "ContainerCreating", "PodInitializing")
"""A container that waits for any other reason needs attention."""


def is_terminating(pod: JsonObject) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def is_finished(pod: JsonObject) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def list_container_statuses(status: JsonObject) -> list[JsonObject]:
    """Return the statuses of a pod's init containers and regular containers, given the pod's status."""
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


def is_pending_or_waiting(status: JsonObject) -> bool:
    """Return whether a pod status is Pending or has a waiting container.

    The resource usage that a board reports is assumed not to include such a pod.
    """
    if status.get("phase", "Pending") == "Pending":
        return True
    return any("waiting" in (container.get("state") or ()) for container in list_container_statuses(status))


def list_all_container_statuses(pod: JsonObject) -> list[JsonObject]:
    """Return the statuses of a pod's init, regular and ephemeral containers, in that order."""
    status = pod.get("status") or {}
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    return [entry for field in fields for entry in status.get(field) or ()]


def list_running_containers(pod: JsonObject) -> list[str]:
    """Return the names of the containers that a pod's status shows as running."""
    return [
        entry.get("name", "") for entry in list_all_container_statuses(pod) if "running" in (entry.get("state") or ())
    ]


def get_default_container(pod: JsonObject) -> str:
    """Return the name of the container that kubectl selects if none is given."""
    default = (pod["metadata"].get("annotations") or {}).get("kubectl.kubernetes.io/default-container")
    return str(default or pod["spec"]["containers"][0]["name"])


def is_critical(pod: JsonObject) -> bool:
    """Return whether a kubelet never evicts a pod, because it is static or has a system priority."""
    is_mirror = "kubernetes.io/config.mirror" in (pod["metadata"].get("annotations") or ())
    return is_mirror or (pod["spec"].get("priority") or 0) >= SYSTEM_CRITICAL_PRIORITY


def is_active(pod: JsonObject) -> bool:
    return not is_terminating(pod) and not is_finished(pod)


def find_true_ready_condition(pod: JsonObject) -> JsonObject | None:
    """Return the pod's Ready condition if its status is True, otherwise None."""
    for condition in pod.get("status", {}).get("conditions", ()):
        if condition["type"] == "Ready":
            return condition if condition.get("status") == "True" else None
    return None


def is_ready(pod: JsonObject) -> bool:
    return find_true_ready_condition(pod) is not None


def is_sidecar(container: JsonObject) -> bool:
    """Return whether an init container is a sidecar."""
    return container.get("restartPolicy") == "Always"


def iter_all_containers(spec: JsonObject, path: str) -> Iterator[tuple[JsonObject, str]]:
    """Yield every container of a pod spec with its field path, in upstream's order."""
    for field in ("initContainers", "containers", "ephemeralContainers"):
        for index, container in enumerate(spec.get(field) or ()):
            yield container, f"{path}.{field}[{index}]"


def iter_pod_affinity_terms(affinity: JsonObject) -> Iterator[JsonObject]:
    """Yield the preferred and required terms of both pod affinity and pod anti-affinity."""
    for kind in ("podAffinity", "podAntiAffinity"):
        if rules := affinity.get(kind):
            yield from (weighted.get("podAffinityTerm") or {} for weighted in rules.get(PREFERRED) or ())
            yield from rules.get(REQUIRED) or ()


def get_claim_name(pod: JsonObject, volume: JsonObject) -> str:
    """Return the name of the PersistentVolumeClaim behind one of a pod's volumes, or ""."""
    if "ephemeral" in volume:
        return f"{get_name(pod)}-{volume['name']}"
    return get_nested(volume, "persistentVolumeClaim.claimName") or ""


def build_new_status(pod: JsonObject) -> JsonObject:
    """Return the status with which a pod starts again from the beginning. Under `--strict`, it has no QoS class."""
    qos_class = (pod.get("status") or {}).get("qosClass")
    return {"phase": "Pending", "qosClass": qos_class} if qos_class else {"phase": "Pending"}
