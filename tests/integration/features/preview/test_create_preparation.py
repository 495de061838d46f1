"""Create-time preparation, which is not idempotent, is applied exactly once."""

import json
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.client import PODS, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.source.reading import read_cluster
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import simulate, to_manifests
from tests.support.objects import job, with_kind
from tests.support.snapshots import load_files

TERM = {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "web"}}, "matchLabelKeys": ["version"]}
AFFINITY = {
    "requiredDuringSchedulingIgnoredDuringExecution": [{**TERM, "mismatchLabelKeys": ["tenant"]}],
    "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": TERM}],
}
TEMPLATE = {
    "metadata": {"name": "web", "labels": {"app": "web", "version": "1", "tenant": "a"}},
    "spec": {
        "containers": [{"name": "c", "image": "i"}],
        "restartPolicy": "Never",
        "affinity": {"podAffinity": AFFINITY, "podAntiAffinity": AFFINITY},
        "topologySpreadConstraints": [{**TERM, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}],
    },
}
POD = {"apiVersion": "v1", "kind": "Pod", **TEMPLATE}
JOB = with_kind("Job", job("web", TEMPLATE, completions=2, parallelism=2))


def get_selectors(pod: Any) -> list[Any]:
    return [pod["spec"][field] for field in ("affinity", "topologySpreadConstraints")]


@pytest.mark.sample(2)
@pytest.mark.parametrize("exported", [False, True])
@pytest.mark.parametrize(("resource", "manifest"), [(PODS, POD), (Resource("batch", "v1", "jobs"), JOB)])
async def test_preview_produces_the_selectors_that_the_server_stores(
    resource: Resource, manifest: Any, exported: bool
) -> None:
    async with Engine(clock="virtual") as cluster:
        state = await read_cluster(cluster.access)
        stored = await cluster.client.create(resource, "default", manifest)
        await cluster.advance(2)
        expected = [get_selectors(pod) for pod in (await cluster.client.list(PODS)).items]
    prediction = await simulate(state, to_manifests(stored if exported else manifest))
    assert [get_selectors(placement.pod.obj) for placement in prediction.placements] == expected


async def test_preview_rejects_a_new_pod_whose_selector_repeats_a_label_key() -> None:
    pod = json.loads(json.dumps(POD))
    selector = pod["spec"]["topologySpreadConstraints"][0]["labelSelector"]
    selector["matchExpressions"] = [{"key": "version", "operator": "In", "values": ["1"]}]
    (rejection,) = map(str, (await simulate(ClusterState([], []), to_manifests(pod))).rejections)
    assert "exists in both matchLabelKeys and labelSelector" in rejection


async def test_snapshot_load_preserves_merged_selectors(tmp_path: Path) -> None:
    async with Engine(clock="virtual") as source, Engine(clock="virtual") as target:
        stored = await source.client.create(PODS, "default", POD)
        await load_files(target, write_export(tmp_path / "pod.json", [stored]))
        assert get_selectors(await target.client.get(PODS, "default", "web")) == get_selectors(stored)
