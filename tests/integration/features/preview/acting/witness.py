"""Look over a preview's shoulder for the evidence of a race: two timings under which its copy's outcomes differ.

A running cluster cannot be made to lose each race, so this is the one part of the judge that looks inside the preview.
It reads the pods of the copy itself, and trusts none of the preview's conclusions.
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from unittest.mock import patch

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.features.preview.cluster_copy.timing import DEFAULT_TIMING, Timing
from kube32_sim.features.preview.questions import pod_order
from kube32_sim.features.preview.questions.plans import trial
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, MakeChanges, Step


class Witness:
    """The outcomes that a preview has seen. With `counts_nodes`, they also differ if pods run on other nodes."""

    def __init__(self, *, counts_nodes: bool) -> None:
        self._counts_nodes = counts_nodes
        self._outcomes: dict[Hashable, dict[Timing, Hashable]] = defaultdict(dict)
        self._has_seen_order_matter = False

    @property
    def has_seen_race(self) -> bool:
        return self._has_seen_order_matter or any(len(set(item.values())) > 1 for item in self._outcomes.values())

    @contextmanager
    def watch(self) -> Iterator[None]:
        carry_out = trial.carry_out
        try_orders = pod_order._try_orders

        async def watch_plan(cluster, plan, timing=DEFAULT_TIMING, *arguments, **options):
            try:
                return await carry_out(cluster, plan, timing, *arguments, **options)
            finally:
                self._outcomes[tuple(map(_identify, plan))][timing] = self._count_ready_pods(cluster)

        def watch_orders(*arguments):
            results = try_orders(*arguments)
            self._has_seen_order_matter |= any(result != results[0] for result in results)
            return results

        import_module("kube32_sim.features.preview.ask")  # It imports every question.
        modules = [module for name, module in sys.modules.items() if name.startswith("kube32_sim.")]
        with ExitStack() as stack:
            stack.enter_context(patch.object(pod_order, "_try_orders", watch_orders))
            for module in modules:
                if vars(module).get("carry_out") is carry_out:
                    stack.enter_context(patch.object(module, "carry_out", watch_plan))
            yield

    def _count_ready_pods(self, cluster) -> Hashable:
        pods = filter(is_ready, (stored.get_object() for stored in cluster.store.list(PODS)))
        places = ((pod["metadata"]["labels"]["app"], self._counts_nodes and pod["spec"]["nodeName"]) for pod in pods)
        return frozenset(Counter(places).items())


def _identify(step: Step) -> str:
    match step:
        case AddNodes(nodes):
            return str([(name, template.zone) for name, template in nodes.items()])
        case MakeChanges(changes):
            return str([change.text for change in changes])
        case ApplyManifests(manifests):
            return str([manifest.obj for manifest in manifests])
    return str(step)
