"""Maintain the Endpoints and EndpointSlices of Services, as kube-controller-manager does.

Follows `pkg/controller/endpoint`, `pkg/controller/endpointslice`, `pkg/controller/endpointslicemirroring` and
`staging/src/k8s.io/endpointslice` of Kubernetes 1.36.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import product

from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.upstream.topology_hints import (
    HintsUnavailableError,
    allocate_to_zones,
    is_topology_aware,
    summarize_node,
    with_local_hints,
)
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_namespaced_name
from kube32_sim.apimachinery.selector_index import SelectorIndex
from kube32_sim.apimachinery.selectors import compile_map_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.apis.discovery.endpoint_slices import MANAGED_BY, MANAGER, SERVICE_LABEL, build_slices, generate_names
from kube32_sim.apis.discovery.endpoints import (
    PodEndpoint,
    build_endpoints,
    get_ip_families,
    resolve_pod_endpoints,
    selects_pods,
)
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, NAMESPACES, NODES, PODS, SERVICES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.scheduler.cache import ZONE_LABEL

MIRRORING_MANAGER = "endpointslicemirroring-controller.k8s.io"
MISSING_NODE_RETRY = 5.0  # seconds
MAX_ADDRESSES = 1000  # in an Endpoints object, and in a mirrored slice
_HINTS_ENABLED = "Topology Aware Hints has been enabled"
_HINTS_DISABLED = "Topology Aware Hints has been disabled"
_OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
_UNMIRRORED_ANNOTATIONS = (
    "kubectl.kubernetes.io/last-applied-configuration",
    "endpoints.kubernetes.io/last-change-trigger-time",
)
_Write = Create | Update | Delete


@dataclass(slots=True)
class _ServiceEndpointCache:
    """A cache of one Service's endpoints, by pod name.

    `changed` holds the names of the pods whose endpoints must be recomputed. `hint_states` holds the message of
    the last Event about Topology Aware Routing, by IP family.
    """

    service: JsonObject
    changed: set[str] = field(default_factory=set)
    entries: dict[str, list[PodEndpoint]] = field(default_factory=dict)
    hint_states: dict[str, str] = field(default_factory=dict)

    def matches(self, pod: JsonObject) -> bool:
        return selects_pods(self.service) and self.service["spec"]["selector"].items() <= get_labels(pod).items()

    def refresh(self, lister: Lister) -> Iterator[None]:
        """Recompute the endpoints of the pods that have changed so far, yielding after each pod."""
        for name in tuple(self.changed):
            pod = lister.get(PODS, self.service["metadata"]["namespace"], name)
            if pod is None or is_finished(pod) or not self.matches(pod):
                self.entries.pop(name, None)
            else:
                self.entries[name] = list(_build_pod_endpoints(self.service, pod, lister))
            self.changed.discard(name)
            yield

    def list_entries(self, lister: Lister) -> list[PodEndpoint]:
        for _ in self.refresh(lister):  # Catch up with the pods that changed after `prepare`.
            pass
        return [entry for entries in self.entries.values() for entry in entries]

    def add_hints(
        self, service: JsonObject, entries: list[PodEndpoint], lister: Lister
    ) -> tuple[list[PodEndpoint], list[Action]]:
        """Return the endpoints with their topology hints, and Events for changes to Topology Aware Routing."""
        # Hints count as disabled unless they are allocated again below.
        states = {family: _HINTS_DISABLED for family, state in self.hint_states.items() if state == _HINTS_ENABLED}
        if is_topology_aware(service):
            by_family = {
                family: [item for item in entries if item.family == family] for family in get_ip_families(service)
            }
            nodes = lister.select(NODES, "")
            for family, members in by_family.items():
                try:
                    by_family[family] = allocate_to_zones(members, nodes)
                    states[family] = _HINTS_ENABLED
                except HintsUnavailableError as error:
                    states[family] = str(error)
            entries = [entry for members in by_family.values() for entry in members]
        elif distribution := service["spec"].get("trafficDistribution"):
            entries = [with_local_hints(entry, distribution) if entry.serving else entry for entry in entries]
        changes = sorted(states.items() - self.hint_states.items())
        self.hint_states = states
        return entries, [_build_hints_event(service, family, state) for family, state in changes]


def _build_hints_event(service: JsonObject, family: str, state: str) -> Emit:
    enabled = state == _HINTS_ENABLED
    event_type = "Normal" if enabled else "Warning"
    reason = "TopologyAwareHintsEnabled" if enabled else "TopologyAwareHintsDisabled"
    reference = build_object_reference("v1", "Service", service)
    message = f"{state}, addressType: {family}"
    return Emit(reference, event_type, reason, message, "endpoint-slice-controller")


class EndpointsController(Controller):
    """Lists the pods that each Service selects in an Endpoints object and in EndpointSlices.

    For a Service without a selector, the existing Endpoints object is mirrored to EndpointSlices instead.
    """

    watches = (SERVICES, PODS, ENDPOINTS, ENDPOINT_SLICES)

    def __init__(self, *, writes_endpoints: bool = True, writes_slices: bool = True, mirrors: bool = True) -> None:
        """Create the controller. The flags stand for upstream's Endpoints, EndpointSlice and mirroring controllers."""
        self._writes_endpoints = writes_endpoints
        self._writes_slices = writes_slices
        self._mirrors = mirrors
        self._selections: dict[str, _ServiceEndpointCache] = {}  # by the Service's key
        self._selectors = SelectorIndex[str]()

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        namespace = obj["metadata"]["namespace"]
        name = obj["metadata"]["name"]
        if resource == PODS:
            for key in self._selectors.match(namespace, get_labels(obj)):
                self._selections[key].changed.add(name)
                yield key
        elif resource != ENDPOINT_SLICES:
            yield f"{namespace}/{name}"
        elif get_labels(obj).get(MANAGED_BY) in (MANAGER, MIRRORING_MANAGER):
            yield f"{namespace}/{get_labels(obj).get(SERVICE_LABEL, '')}"

    def prepare(self, key: str, lister: Lister) -> Iterator[object]:
        if (service := lister.get_by_key(SERVICES, key)) is not None:
            yield from self._get_endpoint_cache(service, lister).refresh(lister)
            if is_topology_aware(service):
                yield from prefetch_summaries(lister.select(NODES, ""), summarize_node)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        service = lister.get(SERVICES, namespace, name)
        endpoints = lister.get(ENDPOINTS, namespace, name)
        if service is None:
            return self._clean_up(key, endpoints)
        selection = self._get_endpoint_cache(service, lister)
        actions: list[Action] = []
        requeue_at = None
        if selects_pods(service):

            def is_taken(slice_name: str) -> bool:
                return lister.get(ENDPOINT_SLICES, namespace, slice_name) is not None

            entries = selection.list_entries(lister)
            if self._writes_slices:
                entries, actions = selection.add_hints(service, entries, lister)
                slices = _list_owned_slices(service, MANAGER, lister)
                listed = entries
                publishes_all = service["spec"].get("publishNotReadyAddresses")
                if not publishes_all and (nodes := _find_missing_nodes(entries, lister)):
                    listed = [entry for entry in entries if entry.endpoint.get("nodeName") not in nodes]
                    actions.append(_build_missing_node_event(service, entries, nodes))
                    # Nodes are not watched. The pod garbage collector ends the retries.
                    requeue_at = now + MISSING_NODE_RETRY
                writes = _plan_writes(ENDPOINT_SLICES, slices, build_slices(service, listed, slices, is_taken))
                actions += (_with_slice_failure_event(write, service) for write in writes)
            if self._writes_endpoints:
                existing = [endpoints] if endpoints else []
                writes = _plan_writes(ENDPOINTS, existing, [_build_endpoints(service, entries, endpoints)])
                actions += map(_with_endpoints_failure_event, writes)
        if endpoints is not None and self._mirrors:
            # A Service that gains a selector loses its mirrored slices.
            mirrored = [] if service["spec"].get("selector") else list(_build_mirrored_slices(endpoints))
            actions += _plan_writes(ENDPOINT_SLICES, _list_owned_slices(endpoints, MIRRORING_MANAGER, lister), mirrored)
            if mirrored:
                actions += _warn_about_unmirrored_addresses(endpoints)
        # Do not recreate what the garbage collector or the namespace controller is deleting.
        owners = (service, endpoints, lister.get(NAMESPACES, "", namespace))
        if any(owner and is_terminating(owner) for owner in owners):
            actions = [action for action in actions if not isinstance(action, Create)]
        return ReconcileResult(tuple(actions), requeue_at)

    def _clean_up(self, key: str, endpoints: JsonObject | None) -> ReconcileResult:
        """Forget a Service that does not exist, and delete its Endpoints. The garbage collector deletes the slices."""
        existed = self._selections.pop(key, None) is not None
        self._selectors.discard(key)
        if not endpoints or not self._writes_endpoints:
            return ReconcileResult()
        # A user may create Endpoints before their Service. Those must be kept.
        is_managed = get_labels(endpoints).get("endpoints.kubernetes.io/managed-by") == "endpoint-controller"
        if existed or is_managed:
            return ReconcileResult(tuple(_plan_writes(ENDPOINTS, existing=[endpoints], desired=())))
        return ReconcileResult()

    def _get_endpoint_cache(self, service: JsonObject, lister: Lister) -> _ServiceEndpointCache:
        namespace = service["metadata"]["namespace"]
        key = get_namespaced_name(service)
        selection = self._selections.get(key)
        if selection is None or selection.service["spec"] != service["spec"]:
            selection = self._selections[key] = _ServiceEndpointCache(service)
            if selects_pods(service):
                selector = compile_map_selector(service["spec"]["selector"])
                self._selectors.put(key, namespace, selector)
                selection.changed = {pod.name for pod in lister.select(PODS, namespace, selector)}
            else:
                self._selectors.discard(key)
        return selection


def _build_slice_failure_event(service: JsonObject, error: str) -> Emit:
    message = f"Error updating Endpoint Slices for Service {get_namespaced_name(service)}: {error}"
    reference = build_object_reference("v1", "Service", service)
    return Emit(reference, "Warning", "FailedToUpdateEndpointSlices", message, "endpoint-slice-controller")


def _with_slice_failure_event(write: _Write, service: JsonObject) -> _Write:
    if isinstance(write, Create):
        attempt = "create"
    elif isinstance(write, Update):
        attempt = f"update {get_name(write.obj)}"
    else:
        attempt = f"delete {write.name}"
    error = f"failed to {attempt} EndpointSlice for Service {get_namespaced_name(service)}: {{error}}"
    return replace(write, failure_event=_build_slice_failure_event(service, error))


def _with_endpoints_failure_event(write: _Write) -> _Write:
    if isinstance(write, Delete):
        return write
    key = f"{write.namespace}/{get_name(write.obj)}"
    reference = build_object_reference("v1", "Endpoints", write.obj)
    if isinstance(write, Create):
        del reference["namespace"]  # Upstream omits it, so the Event is in the `default` namespace.
        reason = "FailedToCreateEndpoint"
        message = f"Failed to create endpoint for service {key}: {{error}}"
    else:
        reason = "FailedToUpdateEndpoint"
        message = f"Failed to update endpoint {key}: {{error}}"
    return replace(write, failure_event=Emit(reference, "Warning", reason, message, "endpoint-controller"))


def _list_owned_slices(owner: JsonObject, manager: str, lister: Lister) -> list[JsonObject]:
    return [
        obj
        for obj in lister.list_owned(ENDPOINT_SLICES, owner["metadata"]["uid"])
        if get_labels(obj).get(MANAGED_BY) == manager
    ]


def _find_missing_nodes(entries: Iterable[PodEndpoint], lister: Lister) -> set[str]:
    nodes = {entry.endpoint.get("nodeName") for entry in entries}
    return {name for name in nodes if name and not lister.exists(NODES, "", name)}


def _build_missing_node_event(service: JsonObject, entries: Iterable[PodEndpoint], missing_nodes: set[str]) -> Emit:
    errors = {
        f"skipping Pod {endpoint['targetRef']['name']} for Service {get_namespaced_name(service)}: "
        f"Node {node} Not Found"
        for endpoint in (entry.endpoint for entry in entries)
        if (node := endpoint.get("nodeName")) in missing_nodes
    }
    text = ", ".join(sorted(errors))
    return _build_slice_failure_event(service, f"[{text}]" if len(errors) > 1 else text)


def _build_pod_endpoints(service: JsonObject, pod: JsonObject, lister: Lister) -> Iterator[PodEndpoint]:
    serving = is_ready(pod)
    terminating = is_terminating(pod)
    ready = bool(service["spec"].get("publishNotReadyAddresses")) or (serving and not terminating)
    fields: JsonObject = {"conditions": {"ready": ready, "serving": serving, "terminating": terminating}}
    node = lister.get(NODES, "", pod["spec"].get("nodeName", ""))
    if node is not None and (zone := get_labels(node).get(ZONE_LABEL)):
        fields["zone"] = zone
    for entry in resolve_pod_endpoints(service, pod):
        yield replace(entry, serving=ready, endpoint=entry.endpoint | fields)


def _build_endpoints(service: JsonObject, entries: Iterable[PodEndpoint], old: JsonObject | None) -> JsonObject:
    # Unlike an EndpointSlice, an Endpoints object cannot mark an address as terminating.
    listed = [entry for entry in entries if entry.serving or not entry.endpoint["conditions"]["terminating"]]
    annotations = dict(get_annotations(old)) if old else {}
    annotations.pop(_OVER_CAPACITY, None)
    if len(listed) > MAX_ADDRESSES:  # Ready addresses are kept first.
        listed = sorted(listed, key=lambda entry: (not entry.serving, entry.sort_key))[:MAX_ADDRESSES]
        annotations[_OVER_CAPACITY] = "truncated"
    if service["spec"].get("ports"):  # Unlike kube32, Kubernetes leaves out a pod that has none of the target ports.
        listed = [entry for entry in listed if entry.ports]
    obj = build_endpoints(service, listed)
    obj["metadata"]["annotations"] = annotations
    return {**obj, "subsets": _repack_subsets(obj.get("subsets", []))}


def _repack_subsets(subsets: list[JsonObject]) -> list[JsonObject]:
    """Regroup Endpoints subsets so that ports with the same addresses share one subset."""
    if len(subsets) < 2:
        return subsets
    sources: dict[tuple[tuple[str, object], ...], list[tuple[str, int]]] = {}  # the address lists of each port
    for section, (index, subset) in product(("addresses", "notReadyAddresses"), enumerate(subsets)):
        if subset.get(section):
            for port in subset.get("ports") or [{}]:
                sources.setdefault(tuple(sorted(port.items())), []).append((section, index))
    packed: dict[object, JsonObject] = {}

    @cache
    def merge(*lists: tuple[str, int]) -> JsonObject:
        """Return the one subset that has the addresses of these lists."""
        # notReadyAddresses come last, so an address that is listed both ways is not ready.
        members = {
            (address["ip"], address.get("targetRef", {}).get("uid", "")): (section, address)
            for section, index in lists
            for address in subsets[index][section]
        }
        merged: JsonObject = {}
        for section, address in members.values():
            merged.setdefault(section, []).append(address)
        contents = frozenset((identity, section) for identity, (section, _) in members.items())
        return packed.setdefault(contents, merged)

    for fields, lists in sources.items():
        subset = merge(*lists)
        if fields:
            subset.setdefault("ports", []).append(dict(fields))
    return list(packed.values())


def _build_mirrored_slices(endpoints: JsonObject) -> Iterator[JsonObject]:
    """Yield an EndpointSlice for each combination of IP family and ports in an Endpoints object.

    Yield nothing if the object has the skip-mirror label or is used for leader election.
    """
    meta = endpoints["metadata"]
    labels = get_labels(endpoints)
    annotations = get_annotations(endpoints)
    if (
        labels.get("endpointslice.kubernetes.io/skip-mirror") == "true"
        or "control-plane.alpha.kubernetes.io/leader" in annotations
    ):
        return
    groups: dict[tuple[str, str], JsonObject] = {}
    for subset in _repack_subsets(endpoints.get("subsets") or []):
        ports = [{"name": "", **port} for port in subset.get("ports") or ()]
        ports_key = repr(ports)
        for section in ("addresses", "notReadyAddresses"):
            for address in subset.get(section) or ():
                family = "IPv6" if ":" in address["ip"] else "IPv4"
                group = groups.setdefault((family, ports_key), {"addressType": family, "ports": ports, "endpoints": []})
                endpoint = {"addresses": [address["ip"]], "conditions": {"ready": section == "addresses"}}
                if len(group["endpoints"]) < MAX_ADDRESSES:
                    group["endpoints"].append(endpoint | {key: value for key, value in address.items() if key != "ip"})
    metadata = {
        "generateName": f"{meta['name']}-",
        "namespace": meta["namespace"],
        "labels": {**labels, SERVICE_LABEL: meta["name"], MANAGED_BY: MIRRORING_MANAGER},
        "annotations": {key: value for key, value in annotations.items() if key not in _UNMIRRORED_ANNOTATIONS},
        "ownerReferences": [build_controller_reference("v1", "Endpoints", endpoints)],
    }
    for name, group in zip(generate_names(meta, set()), groups.values(), strict=False):
        yield {"metadata": {"name": name, **metadata}, **group}


def _warn_about_unmirrored_addresses(endpoints: JsonObject) -> Iterator[Emit]:
    subsets = _repack_subsets(endpoints.get("subsets") or [])
    sizes = (len(subset.get("addresses", ())) + len(subset.get("notReadyAddresses", ())) for subset in subsets)
    if skipped := sum(max(0, size - MAX_ADDRESSES) for size in sizes):
        message = (
            f"A max of {MAX_ADDRESSES} addresses can be mirrored to EndpointSlices per Endpoints subset. "
            f"{skipped} addresses were skipped"
        )
        reference = build_object_reference("v1", "Endpoints", endpoints)
        yield Emit(reference, "Warning", "TooManyAddressesToMirror", message, "endpoint-slice-mirroring-controller")


def _plan_writes(resource: Resource, existing: Sequence[JsonObject], desired: Iterable[JsonObject]) -> Iterator[_Write]:
    """Yield the writes that turn the existing objects into the desired ones."""
    stale = {obj["metadata"]["name"]: obj for obj in existing}
    for obj in desired:
        meta = obj["metadata"]
        old = stale.get(meta["name"])
        if old is None:
            yield Create(resource, meta["namespace"], obj)
        elif old.get("addressType") == obj.get("addressType"):  # Otherwise, the slice is deleted and then recreated.
            del stale[meta["name"]]
            metadata = {key: meta[key] for key in ("labels", "annotations") if key in meta}
            body = {key: value for key, value in obj.items() if key != "metadata"}
            if _has_changed_field(old, body) or _has_changed_field(old["metadata"], metadata):
                yield Update(resource, meta["namespace"], {**body, "metadata": old["metadata"] | metadata})
    for name, obj in stale.items():
        if not is_terminating(obj):
            yield Delete(resource, obj["metadata"]["namespace"], name, obj["metadata"]["uid"])


def _has_changed_field(old: JsonObject, fields: JsonObject) -> bool:
    # Treat empty and missing values alike, because the API server drops empty fields.
    return any((old.get(key) or None) != (value or None) for key, value in fields.items())
