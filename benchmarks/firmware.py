"""Compare `--firmware 0.2` with the systems from whose parts it is composed."""

import gc
import time
from typing import Unpack

from benchmarks.measurement import Bench, Measurement
from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.options import OptionKeywords

MAX_RATIO = 1.3
MAX_GROWTH = 15  # for ten times the size
PODS_PER_NODE = 10
STARTS_PER_RUN = 5


def _build_deployment(replicas: int, version: str) -> JsonObject:
    container = {
        "name": "web",
        "image": "wasm://embedded/echo",
        "env": [{"name": "VERSION", "value": version}],
        "resources": {"requests": {"memory": "16Ki"}},
    }
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def _time_start(**options: Unpack[OptionKeywords]) -> float:
    """Return the CPU seconds for starting and stopping a cluster of two nodes."""
    started = time.process_time()
    with Cluster(**options):
        pass
    return time.process_time() - started


def _time_rollout(pods: int, **options: Unpack[OptionKeywords]) -> float:
    """Return the CPU seconds for replacing all pods of a Deployment."""
    with Cluster(**(options | OptionKeywords(nodes=pods // PODS_PER_NODE, clock="virtual"))) as cluster:
        cluster.apply(_build_deployment(pods, "1"))
        cluster.advance("1m")
        gc.collect()
        started = time.process_time()
        cluster.apply(_build_deployment(pods, "2"))
        cluster.advance("1m")
        seconds = time.process_time() - started
        status = cluster.get("deployment/web")["status"]
    assert status["replicas"] == status["updatedReplicas"] == status["availableReplicas"] == pods, status
    return seconds


async def compare_firmware(bench: Bench) -> list[Measurement]:
    """Run the two sides of each comparison in turn, so that a change in the machine's speed hits both."""
    large = 100 if bench.quick else 1000
    starts = [(_time_start(firmware="0.2"), _time_start()) for _ in range(STARTS_PER_RUN * bench.runs)]
    rollouts = [
        (
            _time_rollout(large, firmware="0.2", board="generic"),
            _time_rollout(large, profile="kubernetes"),
            _time_rollout(large // 10, firmware="0.2", board="generic"),
        )
        for _ in range(min(2, bench.runs))
    ]
    start, baseline_start = map(min, zip(*starts, strict=True))
    rollout, upstream_rollout, small_rollout = map(min, zip(*rollouts, strict=True))
    rows = [
        ("a cluster's start, against the baseline's", start, baseline_start, MAX_RATIO),
        (f"a rollout of {large:,} pods, against the kubernetes profile's", rollout, upstream_rollout, MAX_RATIO),
        ("that rollout, against one of a tenth of the size", rollout, small_rollout, MAX_GROWTH),
    ]
    return [
        Measurement("firmware", f"firmware 0.2, CPU time: {title}", seconds, "s", ratio * other, baseline=other)
        for title, seconds, other, ratio in rows
    ]
