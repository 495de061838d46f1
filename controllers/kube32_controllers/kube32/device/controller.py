"""Maintain the Service of each Device, and its driver pod while the Device is in use."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from math import inf

from kube32_controllers.common.util.pod_control import is_namespace_terminating
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.kube32.device.discovery import COMPONENT, is_discovered, iter_detected_chips
from kube32_controllers.kube32.device.objects import HASH_ANNOTATION, build_pod, build_service
from kube32_controllers.kube32.ownership import get_controller_or_first_owner
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_optional_time
from kube32_sim.apimachinery.meta import (
    get_annotations,
    get_conditions,
    get_labels,
    get_name,
    get_nested,
)
from kube32_sim.apimachinery.selectors import compile_map_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_pending_or_waiting, is_terminating
from kube32_sim.apis.kube32 import API_VERSION, EVENT_TOPICS
from kube32_sim.apis.kube32.strategy import validate_device_spec
from kube32_sim.client import DEVICES, NODES, PODS, SERVICES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)

INITIAL_BACKOFF = 60.0  # seconds until a failed driver pod is replaced
MAX_BACKOFF = 600.0


@dataclass(slots=True)
class _DeviceState:
    """In-memory state of one Device.

    Attributes:
        subscribed: Whether a pod subscribed to the Device at the last reconciliation.
        backoff: Seconds to wait before replacing the next driver pod that fails.
        replace_at: Maps the UID of the failed driver pod to the time at which to replace the pod.
    """

    subscribed: bool = False
    backoff: float = INITIAL_BACKOFF
    replace_at: dict[str, float] = field(default_factory=dict)


@dataclass(slots=True)
class _DriverResult:
    """A Device's phase and message, with the actions for its driver pod."""

    phase: str
    message: str = ""
    actions: tuple[Action, ...] = ()
    requeue_at: float = inf


class DeviceController(Controller):
    """Maintains the driver pod, Service and status of each Device."""

    watches = (DEVICES, PODS, SERVICES, NODES)

    def __init__(self) -> None:
        self._states: dict[str, _DeviceState] = {}
        self._subscribers: dict[str, set[str]] = {}  # Device key -> names of pods that may subscribe to it

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name = get_name(obj)
        namespace = obj["metadata"].get("namespace")
        if resource == NODES:
            devices = (device for device in lister.list(DEVICES) if _can_use_node(device, obj))
            return [f"{device['metadata']['namespace']}/{get_name(device)}" for device in devices]
        if resource != PODS:
            return (f"{namespace}/{name}",)
        keys = [f"{namespace}/{device}" for device in _list_subscriptions(obj)]
        for key in keys:
            self._subscribers.setdefault(key, set()).add(name)
        if name.endswith("-driver"):  # Match by name, because an unrelated pod can also occupy it.
            keys.append(f"{namespace}/{name.removesuffix('-driver')}")
        return keys

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        device = lister.get(DEVICES, namespace, name)
        subscribed = self._has_subscribers(key, lister)
        pod = lister.get(PODS, namespace, f"{name}-driver")
        service = lister.get(SERVICES, namespace, name)
        uid = device["metadata"]["uid"] if device else ""
        cause = Cause(COMPONENT, "OwnerGone", f"its owner, Device {name}, was deleted")
        actions: list[Action] = []
        # Delete what a deleted Device of the same name has left behind.
        for resource, obj in ((PODS, pod), (SERVICES, service)):
            if obj is not None and _get_owner_uid(obj, name) not in ("", uid):
                actions += _plan_deletion(resource, obj, cause)
        if device is None or is_terminating(device) or is_namespace_terminating(lister, namespace):
            self._states.pop(key, None)
            return ReconcileResult(tuple(actions))
        if error := next(validate_device_spec(device["spec"]), None):  # Snapshots are loaded without validation.
            return ReconcileResult((build_status_patch(DEVICES, device, phase="Failed", message=str(error)),))
        state = self._states.setdefault(key, _DeviceState())
        if state.subscribed and not subscribed:  # The idle period starts when the last subscriber stops.
            state.subscribed = False
            patch = build_status_patch(DEVICES, device, lastUsedAt=format_rfc3339_micro(now))
            return ReconcileResult((patch,), requeue_at=now)
        state.subscribed = subscribed

        node = _select_node(device, lister)
        chips = iter_detected_chips(node) if node else ()
        chip = next((chip.name for chip in chips if chip.i2c == device["spec"].get("i2c")), "")
        if pod is not None and _get_owner_uid(pod, name) != uid:
            result = _DriverResult("Pending", f"pod {name}-driver already exists and is not owned by this Device")
            pod = None
        else:
            result = _reconcile_driver(device, node, chip, pod, state, now)
        if service is None:
            actions.append(Create(SERVICES, namespace, build_service(device)))
        elif _get_owner_uid(service, name) != uid:
            result.message = f"Service {name} already exists and is not owned by this Device"
        observed = {"nodeName": node and get_name(node), "podName": pod and get_name(pod), "chip": chip}
        patch = build_status_patch(DEVICES, device, phase=result.phase, message=result.message, **observed)
        patch = replace(patch, failure_patch={"status": {"phase": "Pending", "message": "{error}"}})
        actions += (*result.actions, patch, *_build_phase_events(device, result))
        return ReconcileResult(tuple(actions), None if result.requeue_at == inf else result.requeue_at)

    def _has_subscribers(self, key: str, lister: Lister) -> bool:
        namespace, _, name = key.partition("/")
        pods = (lister.get(PODS, namespace, pod) for pod in self._subscribers.pop(key, ()))
        names = {get_name(pod) for pod in pods if pod and is_active(pod) and name in _list_subscriptions(pod)}
        if names:
            self._subscribers[key] = names
        return bool(names)


def _list_subscriptions(pod: JsonObject) -> list[str]:
    topics = get_annotations(pod).get(EVENT_TOPICS, "").replace(",", " ").split()
    return [topic.removeprefix("device.") for topic in topics if topic.startswith("device.")]


def _get_owner_uid(obj: JsonObject, name: str) -> str:
    """Return the UID of an object's owner if that is a Device with the given name, and "" otherwise."""
    owner = get_controller_or_first_owner(obj)
    if owner is None or (owner["apiVersion"], owner["kind"], owner["name"]) != (API_VERSION, "Device", name):
        return ""
    return str(owner["uid"])


def _can_use_node(device: JsonObject, node: JsonObject) -> bool:
    if "nodeName" in device["spec"]:
        return bool(device["spec"]["nodeName"] == get_name(node))
    return bool(device["spec"].get("nodeSelector", {}).items() <= get_labels(node).items())


def _select_node(device: JsonObject, lister: Lister) -> JsonObject | None:
    """Return the node that should run the Device's driver, or None if there is none.

    `spec.nodeName` takes precedence. Otherwise, the Device stays on its current node while that node matches
    `spec.nodeSelector`, or gets the first ready node that matches. Real boards are preferred to simulated nodes.
    """
    if "nodeName" in device["spec"]:
        return lister.get(NODES, "", device["spec"]["nodeName"])
    current = lister.get(NODES, "", device["status"].get("nodeName", ""))
    if current is not None and _can_use_node(device, current):
        return current
    matching = lister.select(NODES, "", compile_map_selector(device["spec"]["nodeSelector"]))
    nodes = sorted(matching, key=lambda node: "kube32.io/simulator" in node.labels)
    return next((node.get_object() for node in nodes if node.summarize(is_node_ready)), None)


def _reconcile_driver(
    device: JsonObject, node: JsonObject | None, chip: str, pod: JsonObject | None, state: _DeviceState, now: float
) -> _DriverResult:
    spec = device["spec"]
    idle_at = inf
    if spec["activation"] == "OnDemand" and not state.subscribed:
        last_used = parse_optional_time(device["status"].get("lastUsedAt")) or -inf  # An unused Device starts idle.
        idle_at = last_used + spec["idleSeconds"]
    if is_discovered(device) and not chip:
        phase = "Absent"
        message = "the node no longer detects the chip"
    elif node is None:
        phase = "Pending"
        message = f"node {spec['nodeName']} not found" if "nodeName" in spec else "no ready node matches nodeSelector"
    elif now >= idle_at:
        phase = "Idle"
        message = "the driver is idle and starts when the device is next used"
    else:
        result = _reconcile_driver_pod(device, build_pod(device, node), pod, state, now)
        return replace(result, requeue_at=min(result.requeue_at, idle_at))
    if pod is None:
        return _DriverResult(phase, message)
    cause = _build_cause(device, phase, f"is {phase}")
    return _DriverResult(phase, message, actions=_plan_deletion(PODS, pod, cause))


def _reconcile_driver_pod(
    device: JsonObject, desired: JsonObject, pod: JsonObject | None, state: _DeviceState, now: float
) -> _DriverResult:
    namespace = device["metadata"]["namespace"]
    if pod is None:
        created = _build_event(device, "SuccessfulCreate", "Created pod: {name}")
        cause = _build_cause(device, "DriverNeeded", "needs a driver pod")
        return _DriverResult("Pending", actions=(Create(PODS, namespace, desired, created, cause=cause),))
    if is_terminating(pod):
        return _DriverResult("Pending", "the previous driver pod is terminating")
    outdated = get_annotations(pod).get(HASH_ANNOTATION) != get_annotations(desired)[HASH_ANNOTATION]
    if is_finished(pod) and not outdated:  # A changed Device may fix the failure, so it skips the backoff.
        uid = pod["metadata"]["uid"]
        if uid not in state.replace_at:
            state.replace_at = {uid: now + state.backoff}
            state.backoff = min(state.backoff * 2, MAX_BACKOFF)
        if now < state.replace_at[uid]:
            return _DriverResult("Failed", _describe_problem(pod), requeue_at=state.replace_at[uid])
    if outdated or is_finished(pod):
        cause = _build_cause(device, "Replacing", "has changed" if outdated else "has a failed driver pod")
        event = _build_event(device, "Replacing", cause.message)
        return _DriverResult("Pending", actions=(*_plan_deletion(PODS, pod, cause), event))
    labels = desired["metadata"]["labels"]
    current = pod["metadata"].get("labels", {})
    # In a merge patch, None removes the labels that the Device no longer has.
    patch = {} if labels == current else {"metadata": {"labels": dict.fromkeys(current) | labels}}
    relabel = (Patch(PODS, namespace, get_name(pod), patch),)
    if is_pending_or_waiting(pod["status"]):
        return _DriverResult("Pending", _describe_problem(pod), relabel)
    state.backoff = INITIAL_BACKOFF
    return _DriverResult("Running", actions=relabel)


def _describe_problem(pod: JsonObject) -> str:
    waiting = (get_nested(container, "state.waiting") or {} for container in pod["status"].get("containerStatuses", ()))
    for source in (pod["status"], *waiting, *get_conditions(pod)):
        if "reason" in source:
            return ": ".join(filter(None, (source["reason"], source.get("message"))))
    return ""


def _build_phase_events(device: JsonObject, result: _DriverResult) -> list[Emit]:
    before = device["status"].get("phase")
    reason = ""
    if before is None:
        reason = "Discovered" if is_discovered(device) else ""
    elif before == result.phase:
        return []
    elif before == "Absent":
        reason = "Present"
    elif result.phase in ("Absent", "Idle"):
        reason = result.phase
    elif before == "Idle" and result.actions:
        reason = "Activated"
    return [_build_event(device, reason, f"The Device is now {result.phase}")] if reason else []


def _build_event(device: JsonObject, reason: str, message: str) -> Emit:
    return Emit(build_object_reference(API_VERSION, "Device", device), "Normal", reason, message, COMPONENT)


def _build_cause(device: JsonObject, reason: str, predicate: str) -> Cause:
    return Cause(COMPONENT, reason, f"Device {get_name(device)} {predicate}", build_cause_ref("Device", device))


def _plan_deletion(resource: Resource, obj: JsonObject, cause: Cause) -> tuple[Action, ...]:
    metadata = obj["metadata"]
    delete = Delete(resource, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause)
    return () if is_terminating(obj) else (delete,)
