"""Convert the result of a device search to a ResourceClaim's `status.allocation`."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.scheduler.kubernetes.devices.allocator import Assignment, Assignments


def build_allocation(claim: JsonObject, assignments: Assignments) -> JsonObject:
    """Build a claim's allocation from the assignments of all of a pod's claims."""
    key = f"{claim['metadata']['namespace']}/{claim['metadata']['name']}"
    own = [assignment for assignment in assignments if assignment.request.claim == key]
    devices = {"results": list(map(_build_result, own)), "config": list(_iter_config(claim, own))}
    allocation: JsonObject = {"devices": {field: items for field, items in devices.items() if items}}
    if term := _build_node_term(own):
        allocation["nodeSelector"] = {"nodeSelectorTerms": [term]}
    return allocation


def _build_result(assignment: Assignment) -> JsonObject:
    driver, pool, name = assignment.device.id
    result: JsonObject = {"request": assignment.request.name, "driver": driver, "pool": pool, "device": name}
    if assignment.request.admin_access:
        result["adminAccess"] = True
    return result


def _iter_config(claim: JsonObject, assignments: Sequence[Assignment]) -> Iterator[JsonObject]:
    """Yield the driver configuration of the chosen requests: first that of their classes, then the claim's."""
    requests = {request.name: request for request, _ in assignments}.values()
    for class_name, device_class in {request.class_name: request.device_class for request in requests}.items():
        names = [request.name for request in requests if request.class_name == class_name]
        for config in device_class.get("config") or ():
            yield {"source": "FromClass", "requests": names, **config}
    for config in (claim["spec"].get("devices") or {}).get("config") or ():
        if not config.get("requests") or any(request.is_named_in(config["requests"]) for request in requests):
            yield {"source": "FromClaim", **config}


def _build_node_term(assignments: Sequence[Assignment]) -> JsonObject:
    """Return the NodeSelectorTerm of the nodes that can access all devices, or {} if every node can."""
    merged: JsonObject = {}
    for _, device in assignments:
        if node := device.slice_spec.get("nodeName"):
            return {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        for term in device.slice_spec.get("nodeSelector", {}).get("nodeSelectorTerms", ()):  # at most one
            for field, requirements in term.items():
                for requirement in requirements:
                    if requirement not in merged.setdefault(field, []):
                        merged[field].append(requirement)
    return merged
