"""Answer `-f`: what would applying these manifests do, and could a race change that?"""

from collections.abc import Sequence
from dataclasses import replace
from operator import not_

from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.questions.apply.application import DEFAULT_OPTIONS, ApplyOptions
from kube32_sim.features.preview.questions.apply.manifests import list_workloads
from kube32_sim.features.preview.questions.plans.races import compare_timings, iter_races_for_room
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from kube32_sim.features.preview.questions.plans.timing import list_timings
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.questions.pod_order import is_room_tight
from kube32_sim.features.preview.results import Prediction


async def predict(
    cluster: ClusterCopy, manifests: Sequence[Manifest], options: ApplyOptions = DEFAULT_OPTIONS
) -> Prediction:
    """Apply manifests to the copy, which keeps the result, and describe what happened.

    Other timings are tried in a second copy of the original cluster.

    Raises:
        PreviewError: The scheduling algorithm does not support a node or pod.
    """
    plan = [ApplyManifests(manifests)]
    default, *others = list_timings(cluster, plan)
    outcome = await carry_out(cluster, plan, default, options)
    prediction = await outcome.check_further()
    if any(timing.in_turn for timing in others):
        races = list(iter_races_for_room(cluster, list_workloads(manifests), prediction.placements))
        prediction = replace(prediction, failures=[*prediction.failures, *races])
        # That has tried the file's order with the scheduler alone, which may break ties differently than a trial.
        if prediction.list_problems() or not is_room_tight(cluster):
            others = [timing for timing in others if not timing.in_turn]
    if not others or prediction.rejections:
        return prediction
    async with reopen_copy(cluster, manifests) as copy:

        async def list_failing_pods(timing: Timing) -> list[str]:
            if timing == default:
                return prediction.list_failing_pods()
            async with copy.trial():
                return (await carry_out(copy, plan, timing)).prediction.list_failing_pods()

        comparison = await compare_timings([default, *others], list_failing_pods, not_, witnesses=others)
        race = comparison.find_race(copy)
    return replace(prediction, failures=[*prediction.failures, race]) if race else prediction
