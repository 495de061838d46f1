"""The leader is killed, stopped or paused in the middle of its work: another goes on, nothing is done twice or lost."""

from __future__ import annotations

import signal
import socket
from pathlib import Path
from typing import Any

import pytest

from tests.support import objects
from tests.support.etcd import Etcd
from tests.support.http import Http
from tests.support.objects import job
from tests.support.replicas import (
    LEASE,
    STABLE,
    Story,
    expire_lease,
    holder,
    running_replicas,
)
from tests.support.waiting import until

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
PODS = "/api/v1/namespaces/default/pods"


def template(image: str, app: str, **more: Any) -> dict[str, Any]:
    resources = {"requests": {"memory": "8Ki"}}
    spec = {"containers": [{"name": "c", "image": image, "resources": resources}], **more}
    return {"metadata": {"labels": {"app": app}, "annotations": {"sim.kube32.io/run-seconds": "1"}}, "spec": spec}


def deployment(replicas: int, image: str, name: str = "web") -> dict[str, Any]:
    pods = template(image, name)
    del pods["metadata"]["annotations"]
    return objects.deployment(name, replicas, template=pods)


def images(client: Http, app: str = "web") -> list[str]:
    """Of the pods that run."""
    pods = client.get(f"{PODS}?labelSelector=app%3D{app}")["items"]
    ready = [
        pod for pod in pods if pod["status"].get("phase") == "Running" and "deletionTimestamp" not in pod["metadata"]
    ]
    return [pod["spec"]["containers"][0]["image"] for pod in ready]


@pytest.mark.slow
def test_killed_during_a_rollout_and_a_job(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/killed", 3, *STABLE, "--nodes", "4") as replicas:
        first = replicas.leader()
        one, other = (each.http() for each in replicas.others(first))
        story = Story(replicas.others(first)[0].url, "default")
        one.post(DEPLOYMENTS, deployment(6, "old"))
        until(lambda: images(one) == ["old"] * 6, "the Deployment runs")
        other.post(JOBS, job("work", template("i", "work", restartPolicy="Never"), completions=9, parallelism=3))
        gate = {"rollout": "allowed"}  # The rollout cannot finish until the nodes have this label.
        spec = template("new", "web", nodeSelector=gate)["spec"]
        other("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": {"spec": spec}}})
        until(lambda: len(story.made("app", "web")) > 6 and len(story.made("app", "work")) >= 3, "both are under way")

        assert "old" in images(other)
        for node in other.get("/api/v1/nodes")["items"]:
            other("PATCH", f"/api/v1/nodes/{node['metadata']['name']}", {"metadata": {"labels": gate}})
        first.kill()
        expire_lease(one)
        assert one.get(LEASE)["spec"]["leaseTransitions"] == 1

        until(lambda: other.get(f"{JOBS}/work")["status"].get("completionTime"), "the Job is done")
        until(lambda: images(one) == ["new"] * 6, "the rollout is done")
        until(lambda: len(one.get(f"{PODS}?labelSelector=app%3Dweb")["items"]) == 6, "old pods have gone")
        story.close()
        status = other.get(f"{JOBS}/work")["status"]
        assert status["succeeded"] == 9
        assert (status.get("failed", 0), status["conditions"][-1]["type"]) == (0, "Complete")
        assert len(story.made("app", "work")) == 9
        assert len(story.made("app", "web")) == 12
        assert (story.most("app", "work"), story.most("app", "web")) == (3, 6)
        assert {len(nodes) for nodes in story.nodes().values()} == {1}


def test_stopped_it_lets_go_at_once(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/stopped", 2, *STABLE, "--nodes", "0") as replicas:
        first = replicas.leader()
        (second,) = replicas.others(first)
        client = second.http()
        before = until(lambda: holder(client), "the lease is visible")
        assert f"{socket.gethostname()}:{first.port}_" in before, "one sees which replica it is"
        assert first.says(f"{before} is a candidate for the lease kube-system/kube32-sim")
        until(lambda: second.says(f"new leader elected: {before}\n"), "the other's log tells who leads")
        first.stop()
        until(lambda: holder(client) not in ("", before), "another takes the lead")
        assert replicas.leader() is second
        assert not second.says(f"new leader elected: {holder(client)}"), "of itself it says that it became leader"
        until(lambda: _told(client) >= {("became leader", before)}, "events tell of it")
        client.post(DEPLOYMENTS, deployment(2, "i"))
        until(lambda: len(client.get(PODS)["items"]) == 2, "its loops run")


def _told(client: Http) -> set[tuple[str, str]]:
    events = client.get("/api/v1/namespaces/kube-system/events?fieldSelector=reason%3DLeaderElection")["items"]
    return {(what, who) for event in events for who, _, what in [event["message"].partition(" ")]}


def test_paused_it_does_nothing_after_another_took_over(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, f"{etcd.url}/paused", 2, *STABLE, "--nodes", "1") as replicas:
        first = replicas.leader()
        (second,) = replicas.others(first)
        client = second.http()
        story = Story(second.url, "default")
        before = until(lambda: holder(client), "the lease is visible")
        client.post(DEPLOYMENTS, deployment(2, "i", "early"))
        until(lambda: images(client, "early") == ["i"] * 2, "its loops run")

        first.signal(signal.SIGSTOP)
        try:
            client.post(DEPLOYMENTS, deployment(3, "i", "late"))
            expire_lease(client)
            client("PATCH", f"{DEPLOYMENTS}/early", {"spec": {"replicas": 1}})
            until(lambda: images(client, "late") == ["i"] * 3, "the other does the work")
        finally:
            first.signal(signal.SIGCONT)
        until(lambda: first.says("stopped leading"), "it has seen that it leads no more")
        until(lambda: len(images(client, "early")) == 1, "all is done")
        mine = first.http()
        until(lambda: mine.get(f"{DEPLOYMENTS}/late")["status"].get("availableReplicas") == 3, "it has caught up")
        story.close()
        assert (len(story.made("app", "late")), len(story.made("app", "early"))) == (3, 2)
        assert holder(mine) == holder(client) != before
