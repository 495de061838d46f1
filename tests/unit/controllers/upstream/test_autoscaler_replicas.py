"""Test how the autoscaler treats the CPU usage of ready, starting and unmeasured pods."""

import pytest
from kube32_controllers.upstream.autoscaler.replicas import PodSummary, ReplicaCalculator, summarize_pod

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import EPOCH
from tests.support.objects import container, pod

READY = PodSummary("p", "n", active=True, pending=False, unready=False, times=(0, 0), requests={})
METRIC = {"type": "Resource", "resource": {"name": "cpu", "target": {"averageValue": "100m"}}}


@pytest.mark.parametrize("ready", [True, False])
def test_readiness_comes_from_ready_condition(ready):
    conditions = [
        {"type": "PodScheduled", "status": "True", "lastTransitionTime": format_rfc3339(EPOCH)},
        {"type": "Ready", "status": str(ready), "lastTransitionTime": format_rfc3339(EPOCH + 20)},
    ]
    status = {"phase": "Running", "startTime": format_rfc3339(EPOCH + 1), "conditions": conditions}
    summary = summarize_pod(pod("p") | {"status": status})
    assert summary.unready is not ready
    assert summary.times == (EPOCH + 1, EPOCH + 20)


@pytest.mark.parametrize(
    ("millicores", "replicas"),
    [
        pytest.param([110] * 4, 4, id="at-tolerance"),
        pytest.param([111] * 4, 5, id="above-tolerance"),
        pytest.param([10], 4, id="unmeasured-pods-count-as-busy-when-scaling-down"),
        pytest.param([200], 4, id="unmeasured-pods-do-not-reverse-scaling-up"),
    ],
)
def test_proposal_for_four_pods_with_a_target_of_100_millicores(millicores, replicas):
    pods = [READY._replace(name=f"p{number}") for number in range(4)]
    usage = {f"p{number}": {"c": {"cpu": amount * 10**6}} for number, amount in enumerate(millicores)}
    assert ReplicaCalculator(pods, usage, current=4, behavior={}, now=15).propose(METRIC).replicas == replicas


@pytest.mark.parametrize(
    ("unready", "since", "now", "replicas"),
    [(False, 30, 44, 2), (False, 30, 45, 4), (True, 30, 299, 2), (True, 30, 300, 4), (True, 29, 300, 2)],
)
def test_busy_pod_is_ignored_while_it_starts_or_if_it_was_never_ready(unready, since, now, replicas):
    pods = [READY, READY._replace(name="busy", unready=unready, times=(0, since))]
    usage = {"p": {"c": {"cpu": 100 * 10**6}}, "busy": {"c": {"cpu": 300 * 10**6}}}
    assert ReplicaCalculator(pods, usage, current=2, behavior={}, now=now).propose(METRIC).replicas == replicas


def requesting(name, cpu, **fields):
    return container(name=name, resources={"requests": {"cpu": cpu}}, **fields)


@pytest.mark.parametrize(
    ("spec", "source", "percent"),
    [
        ({}, {}, 50),
        ({"initContainers": [requesting("init", "4")]}, {}, 50),
        ({"initContainers": [requesting("sidecar", "4", restartPolicy="Always")]}, {}, 25),
        ({"resources": {"requests": {"cpu": "10"}}}, {}, 20),
        ({"resources": {"requests": {"cpu": "10"}}}, {"container": "a"}, 100),
    ],
)
def test_utilization_is_relative_to_the_requests_of_the_measured_containers(spec, source, percent):
    obj = pod("p", spec={"containers": [requesting("a", "1"), requesting("b", "3")], **spec})
    pods = [summarize_pod(obj)._replace(times=READY.times), summarize_pod(pod("failed", status={"phase": "Failed"}))]
    usage = {"p": {"a": {"cpu": 10**9}, "b": {"cpu": 10**9}}}
    kind, field = ("ContainerResource", "containerResource") if source else ("Resource", "resource")
    metric = {"type": kind, field: {"name": "cpu", "target": {"averageUtilization": 80}, **source}}
    proposal = ReplicaCalculator(pods, usage, current=1, behavior={}, now=15).propose(metric)
    assert proposal.status[field]["current"]["averageUtilization"] == percent
