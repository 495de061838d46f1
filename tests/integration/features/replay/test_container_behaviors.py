"""A recording includes the ContainerBehaviors that decide what its pods do."""

from pathlib import Path

from kube32_sim.client import CONTAINER_BEHAVIORS, PODS
from kube32_sim.cluster.cluster import Cluster
from tests.integration.features.replay.helpers import record_to, replay_file
from tests.support import objects


async def test_replay_repeats_writes_to_behaviors(tmp_path: Path) -> None:
    path = tmp_path / "recording.jsonl"
    async with Cluster(clock="virtual") as cluster, record_to(cluster, path) as client:
        await client.create(CONTAINER_BEHAVIORS, "", {"metadata": {"name": "b"}, "spec": {"runs": [{"exitCode": 1}]}})
        await client.create(PODS, "default", objects.pod("p", spec={"restartPolicy": "Never"}))
        await cluster.advance(5)
    _, result = await replay_file(path)
    assert (result.steps[-1].after, result.steps[-1].why) == (1.0, "its phase is Failed")
