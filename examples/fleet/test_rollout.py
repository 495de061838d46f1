"""Test rollout.py on the boards of fleet.yaml. Run with `pytest examples/fleet`."""

from pathlib import Path

import pytest
from kubernetes import client, config
from rollout import ZONE_LABEL, roll_out

NEW = "wasm://embedded/echo:2"


@pytest.fixture
def apis(kube32):
    """Start version 1 of the agent, and yield the clients that the controller needs."""
    kube32.apply(Path(__file__).parents[1] / "agent.yaml")
    kube32.wait_for("pods", "condition=Ready")
    with config.new_client_from_config(kube32.kubeconfig) as connection:
        yield client.CoreV1Api(connection), client.AppsV1Api(connection)


def list_updated_zones(kube32):
    zones = {node["metadata"]["name"]: node["metadata"]["labels"][ZONE_LABEL] for node in kube32.list("nodes")}
    specs = [pod["spec"] for pod in kube32.list("pods")]
    return {zones[spec["nodeName"]] for spec in specs if spec["containers"][0]["image"] == NEW}


def test_rollout_halts_at_the_failing_batch(kube32, apis):
    kube32.set_behavior(image=NEW, node_labels="kube32.io/board=esp32-s3-psram8", duration="40s", exit_code=1)

    assert roll_out(*apis, NEW) == "south"

    kube32.advance("1h")  # The rollout must stay halted.
    assert list_updated_zones(kube32) == {"north", "south"}


def test_good_version_reaches_every_board(kube32, apis):
    assert roll_out(*apis, NEW) is None
    assert [pod["spec"]["containers"][0]["image"] for pod in kube32.list("pods")] == [NEW] * 12
