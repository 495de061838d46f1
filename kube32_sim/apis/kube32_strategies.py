"""Write strategies that kube32's scheduler and workload controllers need in place of upstream's."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.group_resources import DAEMONSETS, JOBS, NODES, PODS
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apps.strategy import DaemonSetStrategy
from kube32_sim.apis.batch.strategy import JobStrategy
from kube32_sim.apis.core.pod.strategy import PodStrategy
from kube32_sim.apis.core.strategy import NodeStrategy

_RESTART_POLICY = "spec.template.spec.restartPolicy"
_JOB_CONTROLLER = "system:serviceaccount:kube-system:job-controller"
# The fields of a status that Kubernetes returns even if they are empty, and that a kubelet may leave out.
_FILLED_IN_FIELDS = frozenset(
    (
        *("image", "imageID", "lastState", "startedAt", "finishedAt"),
        *("lastProbeTime", "lastHeartbeatTime", "lastTransitionTime"),
        *("architecture", "bootID", "kubeProxyVersion", "machineID", "operatingSystem", "systemUUID"),
        *("nodeInfo", "containerRuntimeVersion", "kernelVersion", "kubeletVersion", "osImage"),
    )
)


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


class StrictPodStrategy(Kube32PodStrategy):
    """Write strategy for Pods that adds nothing to a status, because a board stores that as it was written."""

    def after_decode(self, obj: JsonObject, written: JsonObject) -> None:
        _drop_unwritten_fields(obj.get("status"), written.get("status"))

    def set_status_defaults(self, obj: JsonObject) -> None:
        """Do nothing, because a board does not derive `podIPs` from `podIP`."""

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        del obj["status"]["qosClass"]

    def keep_omitted_fields(self, status: JsonObject, old_status: JsonObject) -> None:
        """Do nothing, because only the kubelet decides which fields a status has."""

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        """Let a kubelet set `qosClass`, which is otherwise immutable because the server sets it."""
        problems = super().validate_status_update(obj, old, context)
        return [problem for problem in problems if problem.field != "status.qosClass"]


class StrictNodeStrategy(NodeStrategy):
    """Write strategy for Nodes that adds nothing to a status, because a board stores that as it was written."""

    def after_decode(self, obj: JsonObject, written: JsonObject) -> None:
        _drop_unwritten_fields(obj.get("status"), written.get("status"))


def _drop_unwritten_fields(decoded: object, written: object) -> None:
    """Remove the `_FILLED_IN_FIELDS` that decoding has added anywhere in a value."""
    if isinstance(decoded, list) and isinstance(written, list):
        for item, written_item in zip(decoded, written, strict=True):
            _drop_unwritten_fields(item, written_item)
    elif isinstance(decoded, dict):
        written = written if isinstance(written, dict) else {}
        for name, value in list(decoded.items()):
            if name in _FILLED_IN_FIELDS and written.get(name) is None:
                del decoded[name]
            elif isinstance(value, dict | list):
                _drop_unwritten_fields(value, written.get(name))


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
STRICT_STRATEGIES = KUBE32_STRATEGIES | {PODS: StrictPodStrategy(), NODES: StrictNodeStrategy()}
