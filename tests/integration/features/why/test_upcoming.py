"""Test that what is said to be due next happens at the stated time."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.client import LEASES
from kube32_sim.testing import Kube32
from kube32_sim.testing.report import describe_cluster
from tests.support.explanations import explain
from tests.support.handles import BlockingClient, get_engine, run_in_cluster
from tests.support.objects import job, named_pod, node, pod, pod_template, with_kind
from tests.support.snapshots import load_objects, save_all


@pytest.fixture(params=["kube32", "kubernetes"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    with Cluster(profile=request.param, clock="virtual") as cluster:
        yield cluster


def assert_happens_on_time(cluster: Kube32, line: str, reference: str, condition: Any) -> None:
    (timestamp,) = re.findall(r" at (\S+Z) \(in ", line)
    cluster.wait_for(reference, condition)
    assert 0 <= cluster.now.timestamp() - parse_time(timestamp) < 2


def start_pod(cluster: Kube32) -> str:
    cluster.create(named_pod("p"))
    name: str = cluster.wait_for("pod/p", "condition=Ready")[0]["spec"]["nodeName"]
    return name


def is_evicted(obj: dict[str, Any]) -> bool:
    return "DisruptionTarget" in str(obj["status"]) or obj["status"]["phase"] == "Pending"


@pytest.mark.parametrize(
    ("fault", "elapsed"), [("stopped", 0), ("stopped", 20), ("stopped", 120), ("partitioned:10m", 120)]
)
def test_eviction_from_an_offline_node_is_forecast(cluster: Kube32, fault: str, elapsed: int) -> None:
    name = start_pod(cluster)
    assert "upcoming" not in explain(cluster, "Node", name)
    cluster.fault(name, fault)
    cluster.advance(elapsed)
    (line,) = (text for text in explain(cluster, "Pod", "p")["upcoming"] if text.startswith("pod "))
    total = 330 if cluster.options.profile == "kube32" else 350
    assert re.fullmatch(
        rf"pod p will be evicted from node {name} at .*, {total}s after the node's last heartbeat", line
    )
    assert line in explain(cluster, "Node", name)["upcoming"]
    assert f"    {line}" in run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0))
    with pytest.raises(TimeoutError, match=f"(?s)due next:.*{re.escape(line)}"):
        cluster.wait_for("pod/p", "delete", timeout=0)
    assert_happens_on_time(cluster, line, "pod/p", is_evicted)
    assert "will be evicted" not in str(explain(cluster, "Node", name).get("upcoming"))


def test_lease_expiry_of_an_external_node_is_forecast_and_its_failure_is_explained(cluster: Kube32) -> None:
    cluster.create(with_kind("Node", node("desk")))
    BlockingClient(cluster).create(LEASES, "kube-node-lease", {"metadata": {"name": "desk"}})
    cluster.advance("1s")
    (line,) = explain(cluster, "Node", "desk")["upcoming"]
    assert re.fullmatch("the Lease of node desk expires at .* unless it is renewed", line)
    assert_happens_on_time(cluster, line, "node/desk", "condition=Ready=Unknown")

    hint = "on a virtual clock, if the script is still running, it has to renew its Lease between advances"
    assert hint in explain(cluster, "Node", "desk")["notes"][-1]
    assert hint in "\n".join(run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0)))
    with pytest.raises(TimeoutError, match=hint):
        cluster.wait_for("node/desk", "condition=Ready", timeout=0)


def test_end_of_a_crash_loop_back_off_is_forecast(cluster: Kube32) -> None:
    cluster.set_behavior(duration="1s", exit_code=1)
    cluster.create(named_pod("p"))
    cluster.advance("50s")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    assert line.startswith("the back-off of container c in pod p ends at ")
    assert_happens_on_time(cluster, line, "pod/p", "jsonpath={.status.containerStatuses[0].state.running}")


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
def test_ends_of_image_and_job_back_offs_are_forecast(cluster: Kube32) -> None:
    cluster.set_behavior(labels="app=j", duration="1s", exit_code=1)
    cluster.set_behavior(labels="app=p", pull_error="not found")
    cluster.create(with_kind("Job", job("j", pod_template("j", restartPolicy="Never"))))
    cluster.create(with_kind("Pod", pod("p", labels={"app": "p"})))
    cluster.advance("20s")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    (job_line,) = explain(cluster, "Job", "j")["upcoming"]
    reason = "jsonpath={.status.containerStatuses[0].state.waiting.reason}=ErrImagePull"
    assert_happens_on_time(cluster, job_line, "job/j", "jsonpath={.status.active}=1")
    assert_happens_on_time(cluster, line, "pod/p", reason)


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
def test_no_eviction_is_forecast_if_no_node_stays_ready(cluster: Kube32) -> None:
    start_pod(cluster)
    for name in ("linux-0", "linux-1"):
        cluster.fault(name, "stopped")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    assert line == "the Lease of node linux-0 expires at 2026-01-01T00:00:50Z (in 50s)"
    cluster.advance("2m")
    assert "upcoming" not in explain(cluster, "Pod", "p")


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
def test_eviction_by_another_taint_is_forecast(cluster: Kube32) -> None:
    toleration = {"key": "maintenance", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 90}
    cluster.create(with_kind("Pod", pod("p", spec={"nodeName": "linux-0", "tolerations": [toleration]})))
    cluster.patch("node/linux-0", {"spec": {"taints": [{"key": "maintenance", "effect": "NoExecute"}]}})
    cluster.advance("30s")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    assert line == "pod p will be evicted from node linux-0 at 2026-01-01T00:01:30Z (in 1m0s)"
    assert_happens_on_time(cluster, line, "pod/p", is_evicted)


@pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)
def test_eviction_is_not_postponed_when_an_unready_node_becomes_unreachable(cluster: Kube32) -> None:
    cluster.fault(start_pod(cluster), "shutdown")
    cluster.advance("5s")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    assert_happens_on_time(cluster, line, "pod/p", "delete")


def test_eviction_from_a_slow_node_is_not_stated_as_certain(cluster: Kube32) -> None:
    cluster.fault(start_pod(cluster), "slow:70s")
    cluster.advance("1m")
    assert explain(cluster, "Pod", "p")["upcoming"][-1].endswith(" unless the node recovers")


@pytest.mark.parametrize("cluster", ["kube32"], indirect=True)
def test_eviction_counts_from_the_last_renewal_of_a_node_that_stayed_unknown(cluster: Kube32) -> None:
    cluster.create(with_kind("Node", node("desk")))
    cluster.create(named_pod("p", nodeName="desk"))
    cluster.advance("2m")
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
    cluster.create(lease | {"spec": {"renewTime": "2026-01-01T00:02:00.000000Z"}}, namespace="kube-node-lease")
    cluster.advance("20s")
    (line,) = explain(cluster, "Pod", "p")["upcoming"]
    assert_happens_on_time(cluster, line, "pod/p", lambda obj: obj["spec"].get("nodeName") != "desk")


def test_failed_wait_for_the_lease_of_a_node_says_when_it_expires(cluster: Kube32) -> None:
    name = start_pod(cluster)
    cluster.fault(name, "stopped")
    with pytest.raises(TimeoutError, match=rf"due next:\n.*Lease of node {name} "):
        cluster.wait_for(f"lease/{name}", "delete", namespace="kube-node-lease", timeout="1s")


def test_end_of_a_short_fault_is_forecast_instead_of_an_eviction(cluster: Kube32) -> None:
    name = start_pod(cluster)
    cluster.fault(name, "partitioned", "2m")
    cluster.advance(60)
    line = f"node {name} (partitioned:2m) comes back online at 2026-01-01T00:02:00Z (in 1m0s)"
    assert explain(cluster, "Node", name)["upcoming"] == [line]
    cluster.advance(60)
    assert "the injected fault partitioned:2m ended" in str(explain(cluster, "Node", name)["causes"])


@pytest.mark.parametrize("nodes", [0, 2])
def test_snapshot_keeps_the_eviction_time_and_last_heartbeat_of_a_failed_node(cluster: Kube32, nodes: int) -> None:
    name = start_pod(cluster)
    cluster.advance("1h500ms")  # Reach a whole second, because a load rounds the time up to one.
    cluster.fault(name, "stopped")
    cluster.advance("2m")
    (before,) = explain(cluster, "Pod", "p")["upcoming"]
    header, *objects = run_in_cluster(cluster, save_all(get_engine(cluster)))
    with Cluster(profile=cluster.options.profile, clock="virtual", nodes=nodes) as copy:
        copy.advance(1)
        run_in_cluster(copy, load_objects(get_engine(copy), objects, header["spec"]))
        copy.settle()
        assert explain(copy, "Pod", "p")["upcoming"] == [before]
