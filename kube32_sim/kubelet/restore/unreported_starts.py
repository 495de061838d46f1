"""Find the containers that an earlier kubelet started but did not report, because it waited for a postStart hook."""

from copy import deepcopy

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.client import EVENTS
from kube32_sim.kubelet.runtime.interface import get_hook, iter_containers
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime

_LOST_RESULT = "its result was lost when the server restarted or the snapshot was taken"


async def recover_unreported_starts(pod: JsonObject, runtime: PodRuntime) -> JsonObject | None:
    """Return the pod with a status in which those containers are running, or None if there are none.

    A real kubelet asks the container runtime, and does not repeat the hook. Here, the Started Events are the evidence.
    """
    if not any(get_hook(spec, "postStart") for spec, _ in iter_containers(pod)):
        return None
    if all("running" in (status.get("state") or {}) for status in _list_statuses(pod)):
        return None
    selector = f"involvedObject.uid={runtime.uid},reason=Started"
    events = (await runtime.client.list(EVENTS, runtime.key[0], field_selector=selector)).items
    recovered = deepcopy(pod)
    for status in _list_statuses(recovered):
        name = status["name"]
        starts = [event for event in events if event["involvedObject"].get("fieldPath", "").endswith(f"{{{name}}}")]
        reported = (status.get("restartCount") or 0) + bool(status.get("containerID"))
        if sum(event.get("count") or 1 for event in starts) <= reported:
            continue
        if "terminated" in (status.get("state") or {}):
            status["lastState"] = status["state"]
        status["state"] = {"running": {"startedAt": max(event.get("lastTimestamp") or "" for event in starts)}}
        status["restartCount"] = reported
        status["containerID"] = runtime.derive_container_id(name, reported)
        if hook := get_hook(runtime.get_container_spec(name), "postStart").get("exec"):
            runtime.notices.report_assumed_success(name, "postStart hook", hook.get("command") or (), _LOST_RESULT)
    return None if recovered == pod else recovered


def _list_statuses(pod: JsonObject) -> list[JsonObject]:
    names = {spec["name"] for spec, _ in iter_containers(pod)}
    statuses = list_container_statuses(pod["status"])
    return [status for status in statuses if status.get("name") in names]
