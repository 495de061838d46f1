"""The scheduler of `--scheduler-profile kestrel`, which binds as kube32's does but also preempts."""

from __future__ import annotations

from kube32_controllers.common.preemption import plan_nomination, plan_preemptions
from kube32_controllers.kube32.scheduler import BoardScheduler
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.runtime.controller import Action, Lister
from kube32_sim.scheduler.interface import Decision


class KestrelScheduler(BoardScheduler):
    """Evicts pods of a lower priority for a pod that fits on no node."""

    def _plan_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> tuple[Action, ...]:
        return *plan_nomination(pod, decision, now), *plan_preemptions(pod, decision, lister, now=now)
