"""The scheduler of `--scheduler-profile kestrel`, which binds as kube32's does but also preempts.

A victim without a controller is placed again, as in `kube32_sim.kestrel.cluster`. There, a preemption is one step. Here
it takes time, so the scheduler keeps its order:

1. The preemptor is nominated, and the victims are deleted with a record of the preemption.
2. The API server queues each victim again once it has stopped (`kube32_sim.apiserver.registry.requeuing`).
3. When all have stopped, one pass binds the preemptor, and then tries the victims.
4. The next pass tries the other pending pods, which have been held back since step 1.
"""

from __future__ import annotations

from collections.abc import Iterator

from kube32_controllers.common.preemption import plan_nomination, plan_preemptions
from kube32_controllers.kube32.scheduler import BoardScheduler
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import PREEMPTED, Preemption, without_preemption
from kube32_sim.client.runtime.controller import Action, Lister, ReconcileResult
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm

# Other pods wait this many seconds for a victim to stop. That covers the default grace period, but keeps a victim on a
# silent node from blocking the queue.
MAX_WAIT_FOR_VICTIM = 40.0
VICTIMS_GO_FIRST = "waiting until the pods that are being preempted have been placed again"


class KestrelScheduler(BoardScheduler):
    """Evicts pods of a lower priority for a pod that fits on no node, and places those without a controller again."""

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        super().__init__(algorithm, interval)
        self._chosen_victims: dict[str, tuple[str, ...]] = {}  # by the key of a new pod, until a pass evicts them
        self._pass_began_with_victims = False

    def bind_on_create(self, pod: JsonObject, now: str) -> None:
        # A manifest that was exported from a victim describes a new pod, which nobody has preempted.
        pod.update(without_preemption(pod))
        super().bind_on_create(pod, now)

    def _schedule_new_pod(self, pod: JsonObject, info: PodInfo, now: str) -> Decision:
        """Decide as usual, but leave a new pod pending if it would take the room of a victim."""
        decision = self.algorithm.schedule(info)
        if decision.victims:
            self._chosen_victims[get_namespaced_name(pod)] = decision.victims
        may_compete = self._chosen_victims or self.cache.victims
        if decision.node and may_compete and self._needs_room_of_victims(info, decision.node, parse_time(now)):
            return Decision(None, VICTIMS_GO_FIRST)
        return decision

    def _needs_room_of_victims(self, info: PodInfo, node_name: str, now: float) -> bool:
        """Return whether a pod would no longer fit on a node once the victims that fit there have moved to it."""
        cache = self.cache
        nodes = [cache.table.nodes[node_name]]
        with cache.transaction():
            for victim in self._list_unplaced_victims(now):
                # A victim's anti-affinity may select the victim itself, on the node that it is leaving.
                if (leaving := cache.get_assigned_pod(victim.key)) and victim.node != node_name:
                    cache.forget(leaving)
                if not self.algorithm.run_filters(victim.requirements.spec, nodes):
                    cache.assume(cache.new_pod(victim.requirements.spec), node_name)
            return bool(self.algorithm.run_filters(info.requirements.spec, nodes))

    def _list_unplaced_victims(self, now: float) -> list[PodInfo]:
        """Return the victims without a controller that are about to be evicted, are stopping, or await their turn."""
        cache = self.cache
        self._chosen_victims = {
            key: victims for key, victims in self._chosen_victims.items() if self._is_untried(cache.waiting.get(key))
        }
        chosen = (cache.pods.get(key) for victims in self._chosen_victims.values() for key in victims)
        unplaced = [pod for pod in chosen if pod is not None and pod.node and not pod.has_controller]
        for victim in cache.victims.values():
            assert victim.preemption is not None
            is_stopping = victim.terminating and now < victim.preemption.time + MAX_WAIT_FOR_VICTIM
            if is_stopping or self._is_untried(victim):
                unplaced.append(victim)
        return unplaced

    def _is_untried(self, info: PodInfo | None) -> bool:
        return info is not None and info.pending and info.attempt_key not in self._attempt_counts

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        self._pass_began_with_victims = bool(self._list_unplaced_victims(now))
        return super().sweep(lister, now)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        if (info := self.cache.waiting.get(key)) is not None:
            if self._must_wait_for_victims(info, now):
                self._last_sweep_position = -1  # The next pass must try the pods in order, even if nothing changes.
                return ReconcileResult(requeue_at=now + self._interval)
            # The pod has had its turn now, so it holds up no other pod even if its binding is rejected.
            self._attempt_counts.setdefault(info.attempt_key, 0)
        return super().reconcile(key, lister, now)

    def _must_wait_for_victims(self, info: PodInfo, now: float) -> bool:
        if info.nominated:
            return False
        victims = self._list_unplaced_victims(now)
        if info.is_newly_requeued:
            return any(victim.terminating for victim in victims)
        return bool(victims) or self._pass_began_with_victims

    def _plan_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> tuple[Action, ...]:
        def build_record(victim: JsonObject) -> dict[str, str]:
            if get_controller_of(victim) is not None:
                return {}
            assert self.cache.model.load_order is not None
            started, revision, _ = self.cache.model.load_order(victim)
            return {PREEMPTED: Preemption(get_namespaced_name(pod), parse_time(now), started, revision).format()}

        evictions = plan_preemptions(pod, decision, lister, now=now, annotate=build_record)
        return *plan_nomination(pod, decision, now), *evictions
