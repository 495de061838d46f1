"""The scheduler of `--scheduler-profile kestrel`, which binds as kube32's does but also preempts.

A victim without a controller is placed again, as in `kube32_sim.kestrel.cluster`. There, a preemption is one step. Here
it takes time, so the scheduler keeps its order:

1. The preemptor is nominated, and the victims are deleted with a record of the preemption.
2. The API server queues each victim again once it has stopped (`kube32_sim.apiserver.registry.requeuing`).
3. When all have stopped, one pass binds the preemptor, and then tries the victims.
4. The next pass tries the other pending pods, which have been held back since step 1.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from kube32_controllers.common.preemption import plan_nomination, plan_preemptions
from kube32_controllers.common.scheduler import build_bind_actions, build_unschedulable_actions
from kube32_controllers.kube32.scheduler import BoardScheduler
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import PREEMPTED, Preemption, without_preemption
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Lister, ReconcileResult
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm

if TYPE_CHECKING:
    from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm

# No pod waits longer for victims, and no victim is waited for longer. These seconds cover the default grace period, but
# keep a series of preemptions, or a victim on a silent node, from blocking the queue.
MAX_WAIT_FOR_VICTIMS = 40.0
VICTIMS_GO_FIRST = "waiting until the pods that are being preempted have been placed again"


class KestrelScheduler(BoardScheduler):
    """Evicts pods of a lower priority for a pod that fits on no node, and places those without a controller again."""

    algorithm: KestrelAlgorithm

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        super().__init__(algorithm, interval)
        self._chosen_victims: dict[str, tuple[str, ...]] = {}  # by the key of a new pod, until a pass first tries it
        self._held_until: dict[str, float] = {}  # Unix times, by the UID of a pod that waits for victims
        self._pass_began_with_victims = False

    def bind_on_create(self, pod: JsonObject, now: str) -> None:
        # A manifest that was exported from a victim describes a new pod, which nobody has preempted.
        pod.update(without_preemption(pod))
        super().bind_on_create(pod, now)

    def _schedule_new_pod(self, pod: JsonObject, info: PodInfo, now: str) -> Decision:
        """Decide as usual, but keep a new pod out of the room that a victim will need."""
        self._chosen_victims = {key: keys for key, keys in self._chosen_victims.items() if self._is_nominated(key)}
        decision = self.algorithm.schedule(info)
        if decision.victims:
            self._chosen_victims[get_namespaced_name(pod)] = decision.victims
        elif decision.node and (victims := self._list_unplaced_victims(parse_time(now))):
            return self._schedule_after(victims, info, decision)
        return decision

    def _schedule_after(self, victims: list[PodInfo], info: PodInfo, decision: Decision) -> Decision:
        """Of the nodes that fit a pod now, select the one that will be best once the victims have moved."""
        cache = self.cache
        spec = decision.spec or info.requirements.spec
        rejected = self.algorithm.run_filters(spec, cache.table.nodes.values())
        with cache.transaction():
            for victim in victims:
                if leaving := cache.get_assigned_pod(victim.key):
                    cache.forget(leaving)
            for victim in victims:
                if best := self.algorithm.select_node_for_victim(victim.requirements.spec):
                    cache.assume(cache.new_pod(victim.requirements.spec), best[1].name)
            nodes = [node for node in cache.table.nodes.values() if node.name not in rejected]
            self.algorithm.board_memory.refresh()
            scores, _ = self.algorithm.evaluate(spec, nodes)
        if not scores:
            return Decision(None, VICTIMS_GO_FIRST)
        return Decision(min(scores, key=lambda name: (-scores[name], name)))

    def _list_unplaced_victims(self, now: float) -> list[PodInfo]:
        """Return the victims without a controller that are about to be evicted, are stopping, or await their turn.

        They are in the order in which they will be tried.
        """
        unplaced: dict[str, PodInfo] = {}
        for preemptor in filter(self._is_nominated, self._chosen_victims):
            chosen = filter(None, map(self.cache.pods.get, self._chosen_victims[preemptor]))
            unplaced |= {victim.key: victim for victim in chosen if victim.node and not victim.has_controller}
        for key, victim in self.cache.victims.items():
            assert victim.preemption is not None
            if victim.pending or now < victim.preemption.time + MAX_WAIT_FOR_VICTIMS:
                unplaced[key] = victim
        return sorted(unplaced.values(), key=lambda victim: (-victim.requirements.spec.priority, victim.seq))

    def _is_nominated(self, key: str) -> bool:
        """Return whether a pod still has a nomination. It can lose that, or be deleted or bound, before any pass."""
        info = self.cache.waiting.get(key)
        return info is not None and bool(info.nominated)

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        self._pass_began_with_victims = bool(self._list_unplaced_victims(now))
        if not self._pass_began_with_victims:
            self._held_until.clear()
        return super().sweep(lister, now)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        info = self.cache.waiting.get(key)
        if info is None or not self._is_behind_victims(info, now):
            return super().reconcile(key, lister, now)
        if now >= self._held_until.setdefault(info.uid, now + MAX_WAIT_FOR_VICTIMS):
            return super().reconcile(key, lister, now)
        self._last_sweep_position = -1  # The next pass must try the pods in order, even if nothing changes.
        actions: tuple[Action, ...] = ()
        # A requeued victim gets no message, because it would then count as tried.
        has_outdated_message = info.message not in ("", VICTIMS_GO_FIRST) and self.algorithm.schedule(info).node
        if has_outdated_message and (pod := lister.get_by_key(PODS, key)):
            actions = build_unschedulable_actions(pod, VICTIMS_GO_FIRST, self._get_failure_time(format_rfc3339(now)))
        return ReconcileResult(actions, now + self._interval)

    def _is_behind_victims(self, info: PodInfo, now: float) -> bool:
        """Return whether the turn of a pending pod comes only after that of a victim which has not been tried yet."""
        if info.nominated:
            return False
        victims = self._list_unplaced_victims(now)
        if info.is_newly_requeued:
            return any(victim.terminating for victim in victims)
        return bool(victims) or self._pass_began_with_victims

    def _try_pending_pod(self, pod: JsonObject, info: PodInfo, lister: Lister, now: float) -> ReconcileResult:
        # This attempt decides anew. The earlier choice must not return if the pod is ever nominated again.
        self._chosen_victims.pop(info.key, None)
        return super()._try_pending_pod(pod, info, lister, now)

    def _plan_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> tuple[Action, ...]:
        def build_record(victim: JsonObject) -> dict[str, str]:
            if get_controller_of(victim) is not None:
                return {}
            assert self.cache.model.load_order is not None
            started, revision, _ = self.cache.model.load_order(victim)
            return {PREEMPTED: Preemption(get_namespaced_name(pod), parse_time(now), started, revision).format()}

        evictions = plan_preemptions(pod, decision, lister, now=now, annotate=build_record)
        if pod["metadata"]["uid"] in self.preemptions and self._frees_board_at_once(decision):
            # Replacements with a `nodeName` bypass the scheduler, so the next ones would arrive before the next pass.
            claim_binding = self._plan_claim_binding(pod, decision.nominated, lister)
            return *evictions, *claim_binding, *build_bind_actions(pod, decision.nominated)
        return *plan_nomination(pod, decision, self._get_failure_time(now)), *evictions

    def _frees_board_at_once(self, decision: Decision) -> bool:
        """Return whether all victims have a controller, and are bound to a board on which they hold nothing yet."""
        victims = [self.cache.pods[key] for key in decision.victims]
        are_idle = all(victim.node and victim.unsettled and victim.has_controller for victim in victims)
        return bool(victims) and are_idle and self.cache.is_board(decision.nominated)
