"""Test `assert_object` against stored objects."""

from unittest import mock

import pytest

from kube32_sim.testing import Kube32
from tests.support.objects import container, named_pod

pytestmark = pytest.mark.kube32(clock="virtual")


def test_any_needs_a_field_that_is_present(kube32: Kube32) -> None:
    kube32.create(named_pod("bound"))
    kube32.create(named_pod("pending", nodeSelector={"room": "nowhere"}))
    kube32.assert_object("pod/bound", {"spec": {"nodeName": mock.ANY}})
    with pytest.raises(AssertionError, match=r"\.spec\.nodeName\n.*<ANY>.*\n +actual: +missing"):
        kube32.assert_object("pod/pending", {"spec": {"nodeName": mock.ANY}})


@pytest.mark.filterwarnings("ignore:.*a real board skips every volume")
@pytest.mark.parametrize(
    "_profile", ["kube32", pytest.param("kubernetes", marks=pytest.mark.kube32(profile="kubernetes"))]
)
def test_pod_that_mounts_a_volume_twice_matches_its_manifest(kube32: Kube32, _profile: str) -> None:
    mounts = [{"name": "data", "mountPath": "/first"}, {"name": "data", "mountPath": "/second"}]
    pod = named_pod("web", containers=[container(volumeMounts=mounts)], volumes=[{"name": "data", "emptyDir": {}}])
    kube32.create(pod)
    kube32.assert_object("pod/web", pod)


@pytest.mark.kube32(profile="kubernetes")
def test_autoscaler_with_two_resource_metrics_matches_its_manifest(kube32: Kube32) -> None:
    target = {"type": "Utilization", "averageUtilization": 50}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "maxReplicas": 3,
        "metrics": [{"type": "Resource", "resource": {"name": name, "target": target}} for name in ("cpu", "memory")],
    }
    autoscaler = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}}
    kube32.create(autoscaler | {"spec": spec})
    kube32.assert_object("hpa/web", autoscaler | {"spec": spec})
