"""Test that a preview whose copy of the cluster has crashed gives an error and no answer."""

import json
from unittest.mock import Mock

import pytest
from kube32_controllers.kube32.scheduler import BoardScheduler

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.preview import PreviewControlPlane
from tests.integration.features.preview.helpers import PREVIEWS, named
from tests.support.objects import node, sized_deployment, sized_pod, with_kind


@pytest.fixture(params=["in the scheduler", "after the last step"])
def planted_crash(request, monkeypatch):
    crash = Mock(side_effect=LookupError("planted"))
    close = PreviewControlPlane.close

    async def crash_and_close(control_plane):
        control_plane.registry.clock.crashes.run_timer(crash)
        await close(control_plane)

    if request.param == "in the scheduler":
        monkeypatch.setattr(BoardScheduler, "bind_on_create", crash)
    else:
        monkeypatch.setattr(PreviewControlPlane, "close", crash_and_close)


@pytest.mark.parametrize(
    "options", ["", "-o json", "--survive node", "--drain esp32-node-01", "--nodes-needed", "--how-many"]
)
@pytest.mark.logs_exception
def test_command_prints_the_crash_and_no_answer(planted_crash, options, run_cli, tmp_path):
    path = tmp_path / "web.json"
    path.write_text(json.dumps(sized_deployment("web", 1)))
    result = run_cli("preview", "--nodes", "2", "-f", path, *options.split())
    assert result.exit_code == 1
    assert result.stdout == ""
    assert "the preview has no answer" in result.stderr
    assert "LookupError: planted; this is a bug in kube32-sim" in result.stderr


@pytest.mark.logs_exception
async def test_api_returns_the_crash_and_the_server_stays_healthy(planted_crash):
    async with Engine(nodes=1, clock="virtual") as cluster:
        with pytest.raises(ApiError, match="LookupError: planted; this is a bug in kube32-sim") as raised:
            await cluster.client.create(PREVIEWS, "", {"spec": {"objects": [sized_deployment("web", 1)]}})
        assert raised.value.code == 500
        assert not cluster.clock.crashes.has_crashed


WORKER = with_kind("Node", node("a", allocatable={"memory": "1Gi", "pods": "10"}))


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "ReplicaSet", "StatefulSet"])
def test_handwritten_workload_without_a_selector_is_ignored_with_a_warning(kind, passing_preview):
    existing = {**sized_deployment("old", 1), "kind": kind}
    existing["spec"] = {"template": existing["spec"]["template"]}
    warnings = passing_preview([WORKER, existing], [sized_pod("new")], "--profile", "kubernetes")
    assert f"{kind}/old: spec.selector: Required value; the object is ignored" in warnings


def test_handwritten_autoscaler_with_an_incomplete_metric_is_ignored_with_a_warning(passing_preview):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "old"}
    spec = {"scaleTargetRef": target, "maxReplicas": 3, "metrics": [{"type": "Resource"}]}
    existing = [
        WORKER,
        sized_deployment("old", 1),
        named("autoscaling/v2", "HorizontalPodAutoscaler", "old", spec=spec),
    ]
    warnings = passing_preview(existing, [sized_pod("new")], "--profile", "kubernetes")
    assert "HorizontalPodAutoscaler/old: spec.metrics[0].resource: Required value" in warnings
    assert "the object is ignored" in warnings
