"""Test a wait that has both a name and labels."""

import pytest

from kube32_sim import ApiError
from kube32_sim.client import DEPLOYMENTS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.testing import Kube32
from tests.support.objects import config_map_manifest, deployment_manifest, with_metadata

NODE = "node/esp32-node-02"


@pytest.mark.parametrize("condition", ["condition=Ready", "create", lambda _: True])
def test_timeout_shows_the_labels_that_the_object_has(kube32: Kube32, condition: object) -> None:
    kube32.patch(NODE, {"metadata": {"labels": {"room": "attic"}}})
    with pytest.raises(TimeoutError, match=r"with labels room=barn; esp32-node-02 has the labels .*,room=attic"):
        kube32.wait_for(NODE, condition, labels="room=barn", timeout="5s")


def test_timeout_says_if_the_object_has_no_labels_or_does_not_exist(kube32: Kube32) -> None:
    stored = kube32.create(config_map_manifest("settings"))
    with pytest.raises(TimeoutError, match="with labels room=barn; settings has no labels"):
        kube32.wait_for(stored, "create", labels="room=barn", timeout="5s")
    with pytest.raises(TimeoutError, match="with labels room=barn; existing objects: settings"):
        kube32.wait_for("configmap/setting", "create", labels="room=barn", timeout="5s")


def test_wait_ends_for_an_object_that_has_the_labels(kube32: Kube32) -> None:
    kube32.patch(NODE, {"metadata": {"labels": {"room": "barn"}}})
    assert kube32.wait_for(NODE, "condition=Ready", labels="room=barn")


def test_invalid_selector_is_rejected(kube32: Kube32) -> None:
    with pytest.raises(ApiError, match="unable to parse requirement"):
        kube32.wait_for(NODE, "condition=Ready", labels="room in barn")


def test_name_alone_decides_about_a_deletion(kube32: Kube32) -> None:
    kube32.create(config_map_manifest("settings"))
    with pytest.raises(TimeoutError, match="the object exists and has no deletionTimestamp"):
        kube32.wait_for("configmap/settings", "delete", labels="room=barn", timeout="5s")


async def test_rollout_follows_the_labels_as_they_come_and_go() -> None:
    async with Engine(clock="virtual") as engine:

        async def relabel() -> None:
            for room in ("attic", "barn"):
                await engine.clock.sleep(10)
                await engine.client.patch(DEPLOYMENTS, "default", "web", {"metadata": {"labels": {"room": room}}})

        operations = ClusterOperations(engine)
        await operations.set_behavior(ready_after="15s")
        await operations.apply(with_metadata(deployment_manifest("web"), labels={"room": "barn"}))
        engine.clock.spawn(relabel(), "relabel")
        (web,) = await operations.wait_for("deployment/web", "rollout", labels="room=barn")
    assert web["metadata"]["labels"] == {"room": "barn"}
