"""The file of ContainerBehaviors that a cluster applies when it starts."""

from pathlib import Path

import pytest
import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONTAINER_BEHAVIORS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import OptionError
from tests.support.objects import manifest

SPEC = {"match": {"image": "etl:*"}, "runs": [{"duration": 0, "exitCode": 0}], "probes": {"readiness": False}}


def behavior(spec: JsonObject, name: str = "b") -> JsonObject:
    return manifest("ContainerBehavior", name, apiVersion="sim.kube32.io/v1alpha1", spec=spec)


async def test_file_creates_behaviors_and_replaces_them_on_restart(tmp_path: Path) -> None:
    path = tmp_path / "behaviors.yaml"
    store = f"sqlite:{tmp_path / 'cluster.db'}"
    other = behavior({}, name="other")
    for documents in ([behavior({"readyAfter": "1s"}), other], [behavior(SPEC)]):
        path.write_text(yaml.safe_dump_all(documents))
        async with Engine(nodes=0, clock="virtual", store=store, container_behaviors=path) as cluster:
            stored = (await cluster.client.list(CONTAINER_BEHAVIORS)).items
        assert [item["spec"] for item in stored] == [documents[0]["spec"], {}]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (yaml.safe_dump(behavior({"runs": [{"exitCode": 300}]})), r"spec.runs\[0\].exitCode: Invalid value: 300"),
        (yaml.safe_dump(behavior({"match": {"images": "etl"}})), 'unknown field "spec.match.images"'),
        ("{apiVersion: v1, kind: Pod, metadata: {name: p}}", "expected kind ContainerBehavior"),
        ("a: [", "line"),
        ("", "contains no objects"),
    ],
)
async def test_invalid_file_fails_before_the_store_is_created(tmp_path: Path, content: str, message: str) -> None:
    path = tmp_path / "behaviors.yaml"
    path.write_text(content)
    with pytest.raises(OptionError, match=f"--container-behaviors .*{message}"):
        await Engine(nodes=0, store=f"sqlite:{tmp_path / 'cluster.db'}", container_behaviors=path).start()
    assert not (tmp_path / "cluster.db").exists()
