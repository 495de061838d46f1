"""Warn when an external board does not subtract its running pods from `status.allocatable`.

kube32's scheduler treats a board's allocatable memory as free, so a constant value lets it bind pods without limit.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, reports_free_resources
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.scheduler.kube32.model import compute_pod_request, index_amounts_by_name, parse_amount
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

log = logging.getLogger(__name__)

NODES = ("", "nodes")
PODS = ("", "pods")
REASON = "ConstantAllocatable"


@dataclass(slots=True)
class _Report:
    """The allocatable memory that a board reports, and what its pods requested when it first reported that value."""

    uid: str
    allocatable: int
    requested: int
    is_recorded: bool = False


class OvercommitDetector(KindHook):
    """Hook that adds a warning to the status reports of a board whose pods grow while its allocatable stays equal."""

    def __init__(self, store: Store, record_event: Callable[[Emit], None]) -> None:
        self._store = store
        self._record_event = record_event
        self._reports: dict[str, _Report] = {}
        store.subscribe(self._forget_deleted_node, [NODES])

    def applies_to(self, resource_type: ResourceType) -> bool:
        return resource_type.group_resource == NODES

    async def commit(self, write: Write) -> None:
        node = write.obj
        request = write.request
        is_report = write.old is None or request.subresource == "status" or request.with_status
        if not is_report or request.dry_run or has_simulated_kubelet(node) or not reports_free_resources(node):
            return
        name = node["metadata"]["name"]
        uid = node["metadata"].get("uid", "")
        memory = get_nested(node, "status.allocatable.memory") or get_nested(node, "status.capacity.memory")
        allocatable = parse_amount(memory)
        requested = self._sum_running_requests(name)
        report = self._reports.get(name)
        if report is None or report.uid != uid or report.allocatable != allocatable:
            self._reports[name] = _Report(uid, allocatable, requested)
        elif allocatable and requested > report.requested and self._is_from_kubelet(write):
            message = (
                f"node {name} still reports {memory} of allocatable memory, although its running pods now request "
                f"{requested // 1024}Ki, so the scheduler can overcommit it; a board must report what is currently free"
            )
            write.warnings.append(message)
            if not report.is_recorded:  # Scripts ignore Warning headers, so also log it and record an Event.
                report.is_recorded = True
                log.warning("%s", message)
                reference = {"kind": "Node", "name": name, "uid": uid}
                self._record_event(Emit(reference, "Warning", REASON, message, "kube32-sim"))

    @staticmethod
    def _is_from_kubelet(write: Write) -> bool:
        """Return False for the node controller, which marks a silent board Unknown without changing its resources."""
        conditions = write.obj["status"].get("conditions") or ()
        return not any(condition.get("status") == "Unknown" for condition in conditions)

    def _sum_running_requests(self, node: str) -> int:
        return sum(
            pod.summarize(_get_running_request) for pod in self._store.list_by_field(PODS, "spec.nodeName", node)
        )

    def _forget_deleted_node(self, event: Event) -> None:
        if event.type == "DELETED":
            self._reports.pop(event.stored.name, None)


def _get_running_request(pod: JsonObject) -> int:
    if get_nested(pod, "status.phase") != "Running":
        return 0
    return index_amounts_by_name(compute_pod_request(pod["spec"]).amounts)["memory"]
