"""Tests that no work is lost or repeated when the leader is killed, stopped or paused."""

import signal
import socket
from pathlib import Path
from typing import Any

import pytest

from tests.support.etcd import Etcd
from tests.support.http import Http
from tests.support.objects import container, deployment, job, pod_template, with_metadata
from tests.support.replicas import (
    LEASE,
    STABLE,
    PodWatchRecorder,
    expire_lease,
    holder,
    running_replicas,
)
from tests.support.waiting import until

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
PODS = "/api/v1/namespaces/default/pods"


def template(image: str, app: str, **fields: Any) -> dict[str, Any]:
    resources = {"requests": {"memory": "8Ki"}}
    return pod_template(app, containers=[container(image=image, resources=resources)], **fields)


def images(client: Http, app: str = "web") -> list[str]:
    """Return the images of the running pods."""
    pods = client.get(f"{PODS}?labelSelector=app%3D{app}")["items"]
    ready = [
        pod for pod in pods if pod["status"].get("phase") == "Running" and "deletionTimestamp" not in pod["metadata"]
    ]
    return [pod["spec"]["containers"][0]["image"] for pod in ready]


@pytest.mark.slow
def test_rollout_and_job_complete_exactly_once_after_leader_is_killed(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/killed", 3, *STABLE, "--nodes", "4", "--board", "generic") as replicas:
        first = replicas.leader()
        client, other = (replica.http() for replica in replicas.others(first))
        recorder = PodWatchRecorder(replicas.others(first)[0].url, "default")
        client.post(DEPLOYMENTS, deployment("web", 6, template=template("old", "web")))
        until(lambda: images(client) == ["old"] * 6, "the Deployment runs")
        work = with_metadata(
            template("i", "work", restartPolicy="Never"), annotations={"sim.kube32.io/run-seconds": "1"}
        )
        other.post(JOBS, job("work", work, completions=9, parallelism=3))
        gate = {"rollout": "allowed"}  # The rollout cannot finish until the nodes have this label.
        spec = template("new", "web", nodeSelector=gate)["spec"]
        other("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": {"spec": spec}}})
        until(
            lambda: len(recorder.pod_uids("app", "web")) > 6 and len(recorder.pod_uids("app", "work")) >= 3,
            "the rollout and the Job have started",
        )

        assert "old" in images(other)
        for node in other.get("/api/v1/nodes")["items"]:
            other("PATCH", f"/api/v1/nodes/{node['metadata']['name']}", {"metadata": {"labels": gate}})
        first.kill()
        expire_lease(client)
        assert client.get(LEASE)["spec"]["leaseTransitions"] == 1

        until(lambda: other.get(f"{JOBS}/work")["status"].get("completionTime"), "the Job is done")
        until(lambda: images(client) == ["new"] * 6, "the rollout is done")
        until(lambda: len(client.get(f"{PODS}?labelSelector=app%3Dweb")["items"]) == 6, "old pods are deleted")
        recorder.close()
        status = other.get(f"{JOBS}/work")["status"]
        assert status["succeeded"] == 9
        assert (status.get("failed", 0), status["conditions"][-1]["type"]) == (0, "Complete")
        assert len(recorder.pod_uids("app", "work")) == 9
        assert len(recorder.pod_uids("app", "web")) == 12
        assert (recorder.peak_active("app", "work"), recorder.peak_active("app", "web")) == (3, 6)
        assert {len(nodes) for nodes in recorder.nodes().values()} == {1}


@pytest.mark.slow
def test_stopped_leader_releases_lease_immediately(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/stopped", 2, *STABLE, "--nodes", "0") as replicas:
        first = replicas.leader()
        (second,) = replicas.others(first)
        client = second.http()
        before = until(lambda: holder(client), "the lease is visible")
        assert f"{socket.gethostname()}:{first.port}_" in before, "the identity names the replica"
        assert first.has_logged(f"{before} is a candidate for the lease kube-system/kube32-sim")
        until(lambda: second.has_logged(f"new leader elected: {before}\n"), "the follower logs the leader")
        first.stop()
        until(lambda: holder(client) not in ("", before), "the follower takes over")
        assert replicas.leader() is second
        assert not second.has_logged(f"new leader elected: {holder(client)}"), "the leader logs another message"
        until(lambda: _election_events(client) >= {("became leader", before)}, "an election event is recorded")
        client.post(DEPLOYMENTS, deployment("web", 2))
        until(lambda: len(client.get(PODS)["items"]) == 2, "controllers run")


def _election_events(client: Http) -> set[tuple[str, str]]:
    events = client.get("/api/v1/namespaces/kube-system/events?fieldSelector=reason%3DLeaderElection")["items"]
    return {(action, identity) for event in events for identity, _, action in [event["message"].partition(" ")]}


@pytest.mark.slow
def test_paused_leader_creates_no_pods_after_takeover(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/paused", 2, *STABLE, "--nodes", "1") as replicas:
        first = replicas.leader()
        (second,) = replicas.others(first)
        client = second.http()
        recorder = PodWatchRecorder(second.url, "default")
        before = until(lambda: holder(client), "the lease is visible")
        client.post(DEPLOYMENTS, deployment("early", 2))
        until(lambda: images(client, "early") == ["i"] * 2, "controllers run")

        first.signal(signal.SIGSTOP)
        try:
            client.post(DEPLOYMENTS, deployment("late", 3))
            expire_lease(client)
            client("PATCH", f"{DEPLOYMENTS}/early", {"spec": {"replicas": 1}})
            until(lambda: images(client, "late") == ["i"] * 3, "the new leader creates the pods")
        finally:
            first.signal(signal.SIGCONT)
        until(lambda: first.has_logged("stopped leading"), "the old leader steps down")
        until(lambda: len(images(client, "early")) == 1, "the scale-down completes")
        old_client = first.http()
        until(lambda: old_client.get(f"{DEPLOYMENTS}/late")["status"].get("availableReplicas") == 3, "it has caught up")
        recorder.close()
        assert (len(recorder.pod_uids("app", "late")), len(recorder.pod_uids("app", "early"))) == (3, 2)
        assert holder(old_client) == holder(client) != before
