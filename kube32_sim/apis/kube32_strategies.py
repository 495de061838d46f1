"""Write strategies that kube32's scheduler and workload controllers need in place of upstream's."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.group_resources import DAEMONSETS, JOBS, PODS
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apps.strategy import DaemonSetStrategy
from kube32_sim.apis.batch.strategy import JobStrategy
from kube32_sim.apis.core.pod.strategy import PodStrategy

_RESTART_POLICY = "spec.template.spec.restartPolicy"
_JOB_CONTROLLER = "system:serviceaccount:kube-system:job-controller"


class Kube32PodStrategy(PodStrategy):
    """Write strategy for Pods that follows kube32's defaulting, naming and deletion rules.

    Limits on memory and on a board's hardware are not copied to requests if a container already has requests, because
    kube32 then neither schedules by its limits nor grants the hardware in them.
    """

    explicit_requests = ("memory", *BOARD_DOMAINS)
    waits_for_grace_period = False

    def get_name_alphabet(self, obj: JsonObject) -> str:
        owners = obj["metadata"].get("ownerReferences") or ()
        from_workload = any(owner.get("kind") in ("Deployment", "DaemonSet", "Job") for owner in owners)
        return "0123456789abcdef" if from_workload else super().get_name_alphabet(obj)

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Also drop the previous kubelet's `hostIPs` if only `hostIP` changes, which is all that a board reports.

        Validation would otherwise refuse every report of a board that takes over a simulated node's name and pods.
        """
        super().prepare_status_update(obj, old, context)
        status, old_status = obj["status"], old.get("status", {})
        if status.get("hostIP") != old_status.get("hostIP") and status.get("hostIPs") == old_status.get("hostIPs"):
            status.pop("hostIPs", None)


class Kube32DaemonSetStrategy(DaemonSetStrategy):
    """Write strategy for DaemonSets under kube32's rules.

    If the pod template's `restartPolicy` is the only invalid field, the error response has no `details`.
    """

    message_only_field = _RESTART_POLICY


class Kube32JobStrategy(JobStrategy):
    """Write strategy for Jobs that skips validation of status updates from the Job controller.

    Upstream's rules would reject them: kube32's controller sets no interim conditions and lowers its pod counts when
    pods are deleted.
    """

    message_only_field = _RESTART_POLICY

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return [] if context.user.name == _JOB_CONTROLLER else super().validate_status_update(obj, old, context)


KUBE32_STRATEGIES: dict[tuple[str, str], Strategy] = {
    PODS: Kube32PodStrategy(),
    DAEMONSETS: Kube32DaemonSetStrategy(),
    JOBS: Kube32JobStrategy(),
}
