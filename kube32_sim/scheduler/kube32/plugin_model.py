"""Convert Nodes and Pods to records that have kube32's amounts, and the constraints that upstream's plugins read."""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from functools import lru_cache, partial
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.selectors import NOTHING, Requirement
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.kube32.demand import read_demand, select_peripheral_annotations
from kube32_sim.apis.kube32.local_claims import find_mounted_claim
from kube32_sim.apis.kube32.modules import EMBEDDED_REFERENCE
from kube32_sim.apis.kube32.needs import list_needed_devices
from kube32_sim.kestrel.models import Request
from kube32_sim.options import Firmware
from kube32_sim.scheduler.cache import PodInfo, PodRequirements, ResourceModel
from kube32_sim.scheduler.kube32 import model as boards
from kube32_sim.scheduler.kubernetes import model as upstream
from kube32_sim.scheduler.kubernetes.constraints import PodTerm, SpreadConstraint, intern_selector
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_SCHEDULER

PREFER_NODES = "kube32.io/prefer-nodes"
# Requirements that every pod, or every namespace, meets. No label has an empty key.
_ANY_POD = Requirement("", "!", ())
_ANY_NAMESPACE = Requirement("kubernetes.io/metadata.name", "exists", ())


class Module(NamedTuple):
    """An embedded module. `digest` is "" if any version will do."""

    name: str
    digest: str = ""


@dataclass(slots=True, kw_only=True)
class BoardNode(upstream.KubernetesNode):
    """A node as kube32's filters see it.

    Attributes:
        modules: Its embedded modules, each with and without its digest, or None if the node does not list them.
    """

    modules: frozenset[Module] | None


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class BoardPod(upstream.KubernetesPod):
    """The scheduling constraints of a pod under kube32. `request` has its amounts, and `peripherals` its `Demand`.

    Attributes:
        module: The embedded module that its node must have.
        claim: The name of the claim that it mounts.
        needs_card: It has a volume that must be on a microSD card.
        devices: The resources of the built-in devices that its node must list.
        ranking: The entries of `kube32.io/prefer-nodes`, best first. Each is a node's name or `LABEL=VALUE`.
    """

    module: Module | None
    claim: str | None
    needs_card: bool
    devices: tuple[str, ...]
    ranking: tuple[str, ...]


def _get_fields(record: Any) -> dict[str, Any]:
    return {field.name: getattr(record, field.name) for field in fields(record)}


def _parse_module(image: str) -> Module | None:
    match = EMBEDDED_REFERENCE.fullmatch(image)
    return Module(match[1], match[2] or "") if match else None


def read_node(obj: JsonObject, firmware: Firmware) -> BoardNode:
    """Convert a Node, without subtracting pods. A cordon is not its `unschedulable_reason`, as pods may tolerate it."""
    board = boards.read_node(obj, firmware)
    node = upstream.read_node(obj)
    node.capacity = board.capacity
    node.free = board.free
    node.allocatable = board.allocatable
    node.unschedulable_reason = _find_unavailable_reason(obj)
    lists_modules = (obj.get("status") or {}).get("images") is not None
    return BoardNode(
        **_get_fields(node),
        modules=_parse_modules(*node.images) if lists_modules else None,
    )


@lru_cache(maxsize=64)
def _parse_modules(*images: str) -> frozenset[Module]:
    """Return the embedded modules among a node's images. Boards with the same firmware share the result."""
    modules = list(filter(None, map(_parse_module, images)))
    return frozenset([*modules, *(Module(module.name) for module in modules)])


def _find_unavailable_reason(node: JsonObject) -> str:
    if "deletionTimestamp" in node["metadata"]:
        return "node(s) are terminating"
    if _is_updating_firmware(get_annotations(node)):
        return "node(s) were updating firmware"
    return "" if is_node_ready(node) else boards.NOT_READY


def _is_updating_firmware(annotations: Mapping[str, str]) -> bool:
    state = annotations.get(kube32.FIRMWARE_STATE)
    target = annotations.get(kube32.FIRMWARE_TARGET)
    if not target or target == annotations.get(kube32.FIRMWARE_FAILED):
        return state == "Verifying"
    return state != "Confirmed" or target != annotations.get(kube32.FIRMWARE_SHA256)


def read_pod(firmware: Firmware, obj: JsonObject, previous: PodInfo | None) -> PodRequirements:
    """Return a pod's scheduling requirements. Replicas share a cached result."""
    spec = obj["spec"]
    annotations = get_annotations(obj)
    board_fields = {
        "declared": boards.list_declared_requests(spec, firmware),
        "image": _get_required_image(spec, annotations),
        "claim": find_mounted_claim(spec),
        "needs_card": _needs_card(spec, firmware),
        "wiring": select_peripheral_annotations(annotations),
        "devices": list_needed_devices(annotations),
        "ranking": annotations.get(PREFER_NODES, ""),
    }
    amounts = boards.read_pod(firmware, obj, None)
    return _build_requirements(upstream.read_pod(obj).spec, amounts, orjson.dumps(board_fields))


def _get_required_image(spec: JsonObject, annotations: Mapping[str, str]) -> str:
    """Return the image that a board runs, or "" if the pod brings a module for the boards that lack that image."""
    containers = spec.get("containers")
    image = str(containers[0].get("image") or "") if containers else ""
    has_fallback = kube32.WASM_BASE64 in annotations or kube32.WASM_SHA256 in annotations
    return "" if has_fallback and "@" not in image else image


def _needs_card(spec: JsonObject, firmware: Firmware) -> bool:
    """Return whether a pod has volumes and uses a card. Like kube32, check no other pod's request for a card."""
    volumes = spec.get("volumes")
    if not volumes:
        return False
    requests = boards.list_declared_requests(spec, firmware)
    requests_card = any(str(each.get("hardware.kube32.io/sd", "0")) != "0" for each in requests)
    return requests_card or any("kube32.io/sd" in volume for volume in volumes)


@lru_cache(maxsize=4096)
def _build_requirements(pod: upstream.KubernetesPod, amounts: PodRequirements, encoded: bytes) -> PodRequirements:
    board_fields = orjson.loads(encoded)
    entries = ("=".join(map(str.strip, entry.split("=", 1))) for entry in board_fields["ranking"].split(","))
    demand = read_demand(board_fields["declared"], board_fields["wiring"])
    record = BoardPod(
        **_get_fields(replace(_apply_kube32_rules(pod, amounts.spec.request), peripherals=demand)),
        module=_parse_module(board_fields["image"]),
        claim=board_fields["claim"],
        needs_card=board_fields["needs_card"],
        devices=tuple(board_fields["devices"]),
        ranking=tuple(filter(None, entries)),
    )
    ordinary = amounts.ordinary_spec and replace(record, request=amounts.ordinary_spec.request)
    return PodRequirements(record, amounts.usage, ordinary_spec=ordinary)


def _apply_kube32_rules(pod: upstream.KubernetesPod, request: Request) -> upstream.KubernetesPod:
    """Give a pod kube32's amounts and selectors, and drop its priority, gates and scheduler name."""
    return replace(
        pod,
        request=request._replace(tolerations=pod.request.tolerations),
        priority=0,
        preempts=False,
        scheduler_name=DEFAULT_SCHEDULER,
        blocked_reason="",
        affinity=tuple(map(_require_namespace_labels, pod.affinity)),
        anti_affinity=tuple(map(_require_namespace_labels, pod.anti_affinity)),
        preferred_pods=tuple(map(_require_namespace_labels, pod.preferred_pods)),
        spread=tuple(map(_count_all_selected_pods, pod.spread)),
    )


def _require_namespace_labels(term: PodTerm) -> PodTerm:
    """kube-scheduler takes every namespace if a selector, such as `NotIn`, matches empty labels. kube32 does not."""
    selector = term.namespace_selector
    if selector is NOTHING or selector.matches_all:
        return term
    return term._replace(namespace_selector=intern_selector(*selector.requirements, _ANY_NAMESPACE))


def _count_all_selected_pods(constraint: SpreadConstraint) -> SpreadConstraint:
    """kube-scheduler counts no pod for an empty selector, and kube32 counts all."""
    return constraint._replace(selector=intern_selector(_ANY_POD)) if constraint.selector.matches_all else constraint


def build_model(firmware: Firmware) -> ResourceModel:
    """Return the model of a scheduler that honors constraints."""
    model = boards.build_model(firmware)
    return replace(
        model,
        policy=replace(model.policy, taints=True),
        read_node=partial(read_node, firmware=firmware),
        read_pod=partial(read_pod, firmware),
        related_kinds={**model.related_kinds, NAMESPACES: "Namespace"},
    )
