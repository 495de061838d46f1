"""Predict what applying manifests would do, and whether a race could change that."""

from collections.abc import Sequence
from dataclasses import replace

from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.opening import reopen_copy
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.application import DEFAULT_OPTIONS, ApplyOptions
from kube32_sim.features.preview.questions.apply.manifests import list_workloads
from kube32_sim.features.preview.questions.plans.races import describe_race, iter_races_for_room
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
        for timing in others:
            async with copy.trial():
                other = await carry_out(copy, plan, timing)
            if bool(other.prediction.list_failing_pods()) != bool(prediction.list_failing_pods()):
                return replace(prediction, failures=[*prediction.failures, describe_race(copy, default, timing)])
    return prediction
