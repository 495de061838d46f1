"""Give the hints about pods that `why`, a failed wait and the report of a failed test have in common."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_nested
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, is_node_unknown
from kube32_sim.apis.core.pod.state import is_finished, is_terminating, list_all_container_statuses
from kube32_sim.apis.core.taints import compute_tolerated_seconds
from kube32_sim.apis.sim.annotations import get_preemption
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.boards.hints import collect_hints, explain_full_board
from kube32_sim.features.why.objects import describe_failed_pods, describe_finalizer_remedies
from kube32_sim.features.why.reported_status import describe_node_mistakes
from kube32_sim.kubelet.state.rejection import IMAGE_ERROR
from kube32_sim.options import ServeOptions, get_firmware
from kube32_sim.options.releases import USE_RELEASE_0_2

if TYPE_CHECKING:
    from kube32_controllers.common.scheduler import Scheduler

    from kube32_sim.features.why.upcoming import Forecast


@dataclass(frozen=True)
class PodAdvisor:
    """Finds remedies for pods. `scheduler` and `forecast` are None if this server does not run those parts."""

    registry: Registry
    options: ServeOptions
    scheduler: Scheduler | None
    forecast: Forecast | None
    commands: Commands

    def iter_hints(
        self, pods: Sequence[JsonObject], *, may_list_nodes: bool = True, was_evicted: bool = False
    ) -> Iterator[str]:
        """Yield the hints that some pods support, the most pressing first.

        Args:
            may_list_nodes: The hints may reveal something about nodes.
            was_evicted: The pods' history has an eviction from a failed node.
        """
        traits = self.options.traits
        yield from describe_finalizer_remedies("Pod", pods, self.commands)
        yield from self._explain_waiting_victims(pods)
        if self.scheduler is not None:
            yield from filter(None, map(self.scheduler.explain_repeated_preemption, pods))
        remedies = describe_failed_pods(pods, self.commands, traits=traits)
        if failed_pull := self.explain_failed_pull(pods):
            # `why` shows only one hint, so this one joins the first remedy instead of displacing it.
            remedies[:1] = ["; ".join([failed_pull, *remedies[:1]])]
        yield from remedies
        if may_list_nodes:
            yield from self._explain_tied_pods(pods) if traits.keeps_tied_pods else ()
            # A misreported amount also makes a pod look too large for the board.
            yield from self._describe_misreported_nodes(pods)
            firmware = get_firmware(self.options.firmware)
            yield from collect_hints(
                self.registry.store, pods, firmware, traits=traits, scheduler=self.options.profile_choice.scheduler
            )
            yield from explain_full_board(pods, None if self.scheduler is None else self.scheduler.cache.model)
        yield from self._explain_toleration(pods, may_list_nodes=may_list_nodes, was_evicted=was_evicted)
        if not traits.has_upstream_workloads and any(map(_is_restarting_job_pod, pods)):
            yield (
                "in kube32 before 0.2, restarts under restartPolicy: OnFailure do not count toward backoffLimit, so "
                "they never fail a Job; to count each failure, create the Job with restartPolicy: Never, or "
                f"{USE_RELEASE_0_2}"
            )

    def _explain_waiting_victims(self, pods: Sequence[JsonObject]) -> Iterator[str]:
        """Yield a hint for each pod that Kestrel has preempted, and that has no new node yet."""
        if self.scheduler is None or not self.scheduler.cache.model.requeues_victims:
            return
        for pod in filter(self.scheduler.handles, pods):
            if preemption := get_preemption(pod):
                yield (
                    f"pod {get_name(pod)} was preempted by pod {preemption.preemptor}, and waits for room on a node, "
                    "including any pins and buses that it names; Kestrel keeps a victim that has no controller, so "
                    "free some room, add a node, or delete the pod"
                )

    def _explain_tied_pods(self, pods: Sequence[JsonObject]) -> Iterator[str]:
        """Yield a hint for each pod of a StatefulSet that stays on a lost or deleted node."""
        for pod in pods:
            name = pod["spec"].get("nodeName")
            if not name or (get_controller_of(pod) or {}).get("kind") != "StatefulSet":
                continue
            node = self.registry.store.get(NODES, name)
            if node is None or node.summarize(is_node_unknown):
                command = self.commands.kubectl(
                    "delete", "pod", "-n", pod["metadata"]["namespace"], get_name(pod), "--force", "--grace-period=0"
                )
                yield (
                    f"kube32 never moves a StatefulSet's pod off a lost or deleted node; bring node {name} back, or, "
                    f"if it is off for good and has no claim of the pod, run `{command}`"
                )

    def explain_failed_pull(self, pods: Sequence[JsonObject]) -> str | None:
        """Return a hint if a behavior's pull error has failed a pod on a board, where a Linux node would retry."""
        # In strict mode, a missing module fails in the same way, and Linux nodes are no remedy for that.
        if self.options.strict or not any(map(self._has_failed_simulated_pull, pods)):
            return None
        return (
            "a board does not retry a failed pull (pull_error); for ImagePullBackOff, use a Linux node, or "
            "use --profile kubernetes"
        )

    def _has_failed_simulated_pull(self, pod: JsonObject) -> bool:
        """Return whether a simulated board has failed a pod for its image. A Linux node never does so."""
        if get_nested(pod, "status.reason") != IMAGE_ERROR:
            return False
        node = self.registry.store.get(NODES, pod["spec"].get("nodeName", ""))
        return node is not None and node.summarize(has_simulated_kubelet)

    def _describe_misreported_nodes(self, pods: Sequence[JsonObject]) -> Iterator[str]:
        """Return the mistakes in the statuses of scripts' nodes, if one of the pods is waiting for a node."""
        is_waiting = self.scheduler is not None and any(map(self.scheduler.handles, pods))
        nodes = self.registry.store.list(NODES) if is_waiting else ()
        return (
            f"node {node.name}: {mistake}"
            for node in nodes
            if not node.summarize(has_simulated_kubelet)
            for mistake in describe_node_mistakes(self.registry, node.get_object())
        )

    def _explain_toleration(
        self, pods: Sequence[JsonObject], *, may_list_nodes: bool, was_evicted: bool
    ) -> Iterator[str]:
        """Yield a hint if the default toleration delays an eviction, or has delayed an earlier one."""
        if self.forecast is None:
            return
        seconds = self.options.default_toleration_seconds
        for pod in pods:
            nodes = self.forecast.list_nodes_of([pod]) if may_list_nodes else []
            has_default = compute_tolerated_seconds(pod) == seconds > 0
            if has_default and (was_evicted or self.forecast.is_eviction_due(nodes, pod)):
                yield (
                    f"by default, a pod stays on a failed node for {seconds}s after the node is tainted NoExecute; to "
                    "move new pods sooner, give them their own tolerations, or use --default-toleration-seconds 10"
                )
                return


def _is_restarting_job_pod(pod: JsonObject) -> bool:
    return (
        (get_controller_of(pod) or {}).get("kind") == "Job"
        and pod["spec"].get("restartPolicy") == "OnFailure"
        and not (is_finished(pod) or is_terminating(pod))
        and any(status.get("restartCount") for status in list_all_container_statuses(pod))
    )
