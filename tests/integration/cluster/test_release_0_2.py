"""Test that faults, stores, snapshots, templates and clocks work with the workloads that firmware 0.2 adds."""

import pytest

from kube32_sim import Cluster, StoreError
from kube32_sim.apis.core.pod.state import is_ready
from tests.support.release_app import APP, PODS_OF_APP, wait_for_app

RELEASE = {"firmware": "0.2", "nodes": "generic=2"}
WORKER = "generic-1"
each_mode = pytest.mark.parametrize("strict", [False, True], ids=["lenient", "strict"])


def start_app(cluster):
    cluster.apply(APP)
    wait_for_app(cluster)


def describe_pods(cluster):
    """Return what must not change while nothing disturbs the pods."""
    return {
        pod["metadata"]["name"]: (
            pod["metadata"]["uid"],
            [owner["kind"] for owner in pod["metadata"]["ownerReferences"]],
            pod["spec"]["nodeName"],
            pod["status"]["containerStatuses"][0]["restartCount"],
            is_ready(pod),
        )
        for pod in cluster.list("pods")
    }


def assert_goes_on(cluster, before):
    """Assert that a second cluster leaves the pods alone, and still knows the claim's node and the revisions."""
    cluster.advance("10m")
    assert describe_pods(cluster) == before

    cluster.patch("statefulset/db", {"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}})
    cluster.advance("1m")
    assert cluster.get("statefulset/db")["status"]["updatedReplicas"] == 2
    assert cluster.get("pod/db-1")["spec"]["nodeName"] == WORKER
    assert len(cluster.list("controllerrevisions", labels="app=db")) == 2


@pytest.mark.parametrize("strict", [pytest.param(False, marks=pytest.mark.slow), True], ids=["lenient", "strict"])
@pytest.mark.parametrize("fault", ["partitioned", "stopped", "flapping", "brownout", "slow"])
def test_app_recovers_from_a_node_fault(fault, strict):
    with Cluster(clock="virtual", strict=strict, **RELEASE) as cluster:
        start_app(cluster)
        uid = cluster.get("pod/db-1")["metadata"]["uid"]
        cluster.fault(WORKER, fault)
        cluster.advance("7m")
        cluster.heal(WORKER)
        cluster.advance("7m")
        assert [is_ready(pod) for pod in cluster.list("pods")] == [True] * PODS_OF_APP
        assert cluster.get("pod/db-1")["metadata"]["uid"] == uid


@each_mode
@pytest.mark.parametrize(("fault", "reason"), [("crash", "Error"), ("oom", "OOMKilled")])
def test_pod_restarts_after_a_fault(fault, reason, strict):
    with Cluster(clock="virtual", strict=strict, **RELEASE) as cluster:
        start_app(cluster)
        cluster.fault("pod/db-0", fault)
        cluster.advance("1m")
        pod = cluster.get("pod/db-0")
    assert pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["reason"] == reason
    assert is_ready(pod)


@each_mode
def test_app_goes_on_after_a_restart_on_sqlite(tmp_path, strict):
    store = f"sqlite:{tmp_path / 'cluster.db'}"
    with Cluster(clock="virtual", store=store, strict=strict, **RELEASE) as cluster:
        start_app(cluster)
        before = describe_pods(cluster)
    with Cluster(clock="virtual", store=store, strict=strict) as restarted:
        assert_goes_on(restarted, before)


@each_mode
def test_app_goes_on_in_a_copy(strict):
    with Cluster(clock="virtual", strict=strict, **RELEASE) as template:
        start_app(template)
        with template.copy() as copy:
            assert_goes_on(copy, describe_pods(template))


@each_mode
def test_app_goes_on_after_a_snapshot_is_loaded(tmp_path, run_cli, strict):
    file = tmp_path / "cluster.jsonl"
    with Cluster(clock="virtual", strict=strict, **RELEASE) as cluster:
        start_app(cluster)
        before = describe_pods(cluster)
        assert run_cli("snapshot", "save", file, "--server", cluster.url).exit_code == 0
    with Cluster(clock="virtual", strict=strict, firmware="0.2", nodes=0) as loaded:
        assert run_cli("snapshot", "load", file, "--server", loaded.url).exit_code == 0
        assert_goes_on(loaded, before)


@pytest.mark.slow
def test_etcd_keeps_the_app_and_the_firmware_on_the_real_clock(etcd):
    store = f"{etcd.url}/release-0-2"
    with Cluster(clock="real", store=store, **RELEASE) as cluster:
        start_app(cluster)
        before = describe_pods(cluster)
    conflict = r"--firmware 0\.1 conflicts .* has the 0\.2 firmware"
    with pytest.raises(StoreError, match=conflict), Cluster(clock="real", store=store, firmware="0.1"):
        pass
    with Cluster(clock="real", store=store) as restarted:
        restarted.patch("statefulset/db", {"spec": {"replicas": 3}})
        restarted.wait_for("pod/db-2", "condition=Ready")
        assert describe_pods(restarted).items() > before.items()


@pytest.mark.parametrize("clock", ["virtual", "ticking"])
def test_cron_job_follows_an_advance(clock):
    job = {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "report"}]}}}
    spec = {"schedule": "@hourly", "jobTemplate": {"spec": job}}
    with Cluster(clock=clock, **RELEASE) as cluster:
        cluster.apply({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": spec})
        cluster.advance("5h")
        assert len(cluster.list("jobs")) in (3, 4)  # Three finished ones are kept, and a fourth may be running.
