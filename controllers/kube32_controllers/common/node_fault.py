"""End the timed faults of nodes, and disconnect and reconnect flapping nodes.

The current period is stored in the Node's fault-period annotation. Kubelets in other processes and all replicas of the
API server therefore agree on it, and it survives a restart.
"""

from collections.abc import Iterable

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD, NO_FAULT, FaultPeriod, get_fault_period, parse_fault
from kube32_sim.client import NODES, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, ReconcileResult


def reconcile_fault(node: JsonObject, now: float) -> ReconcileResult:
    """Return the patch that starts a fault's next period or ends the fault, or a requeue for when that is due."""
    annotations = get_annotations(node)
    text = annotations.get(FAULT, "")
    fault = parse_fault(text) or NO_FAULT
    if not (fault.silences_node and fault.seconds) or now + fault.seconds > MAX_TIME:
        return _annotate(node, {FAULT_PERIOD: None}) if FAULT_PERIOD in annotations else ReconcileResult()
    period = get_fault_period(node)
    # A period ends too late if the clock was set back, or if the Node comes from a snapshot of a later time.
    if period is None or period.end > now + fault.seconds + 1:
        is_online = False
    elif now < period.end:
        return ReconcileResult(requeue_at=period.end)
    elif fault.kind == "flapping":
        is_online = not period.is_online
    else:
        cause = Cause("kube32-sim", "FaultEnded", f"the injected fault {text} ended")
        return _annotate(node, {FAULT: None, FAULT_PERIOD: None}, cause)
    return _annotate(node, {FAULT_PERIOD: FaultPeriod(text, is_online, now + fault.seconds).format()})


def _annotate(node: JsonObject, annotations: JsonObject, cause: Cause | None = None) -> ReconcileResult:
    # The resourceVersion keeps the patch from removing a fault that a user has injected in the meantime.
    return ReconcileResult((build_metadata_patch(NODES, node, {"annotations": annotations}, cause),))


class NodeFaultController(Controller):
    """Times the faults `partitioned:DURATION`, `stopped:DURATION` and `flapping`."""

    watches = (NODES,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if get_annotations(obj).keys() & {FAULT, FAULT_PERIOD}:
            yield get_name(obj)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        node = lister.get(NODES, "", key)
        return ReconcileResult() if node is None else reconcile_fault(node, now)
