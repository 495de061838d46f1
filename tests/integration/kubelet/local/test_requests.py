"""Test probes, hooks, webhooks and port clashes on the host's network. None of them needs namespaces."""

import asyncio
import socket
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.runtime.local import manager, program
from kube32_sim.kubelet.runtime.local.host_network import connect_socket
from kube32_sim.kubelet.runtime.local.probes import Prober
from kube32_sim.testing import Kube32
from kube32_sim.version import KUBERNETES_RELEASE
from tests.support.handles import get_engine
from tests.support.local_programs import (
    IMAGE,
    OPTIONS,
    build_deployment,
    build_local_pod,
    build_probe,
    build_server_pod,
    explain,
    get_status,
    install_webhook,
    list_messages,
    start,
    wait_for_exit,
)
from tests.support.objects import manifest
from tests.support.waiting import NEVER, until


def wait_for_probe_failure(cluster: Kube32, text: str, name: str = "p") -> None:
    until(lambda: text in str(list_messages(cluster, f"pod/{name}", "Unhealthy")), f"a probe fails with {text!r}")


def test_probes_and_hooks_are_sent_and_a_jump_sends_no_more(cluster: Kube32, port: int) -> None:
    header = {"name": "User-Agent", "value": "mine"}
    pod = build_server_pod(
        port,
        lifecycle={
            "postStart": {"httpGet": {"port": port, "path": "201"}},
            "preStop": {"httpGet": {"port": port, "path": "/500", "httpHeaders": [header]}},
        },
        startupProbe={"tcpSocket": {"port": port}, "periodSeconds": NEVER},
        readinessProbe=build_probe(port, "/redirect?/204") | {"periodSeconds": NEVER},
        livenessProbe=build_probe(port, "/503") | {"initialDelaySeconds": NEVER},
    )
    pod["metadata"]["finalizers"] = ["example.com/keep-the-log"]
    cluster.create(pod)
    cluster.wait_for("pod/p", "condition=Ready")
    cluster.advance(2 * NEVER)
    cluster.delete("pod/p")
    assert wait_for_exit(cluster)["exitCode"] == 143
    assert cluster.logs("p").splitlines()[1:] == [
        f"/201 kube-lifecycle/{KUBERNETES_RELEASE}",
        f"/redirect?/204 kube-probe/{KUBERNETES_RELEASE}",
        f"/204 kube-probe/{KUBERNETES_RELEASE}",
        "/500 mine",
    ]
    assert [event for event in cluster.events("pod/p") if event["type"] == "Warning"] == []


def test_each_failure_of_a_liveness_probe_counts_once(cluster: Kube32, port: int) -> None:
    startup = {"tcpSocket": {"port": port}, "periodSeconds": NEVER}
    liveness = build_probe(port, "/503") | {"failureThreshold": 2}
    cluster.create(build_server_pod(port, startupProbe=startup, livenessProbe=liveness))
    assert wait_for_exit(cluster)["exitCode"] == 143
    assert cluster.logs("p").count("/503") == 2
    wait_for_probe_failure(cluster, "Liveness probe failed: HTTP probe failed with statuscode: 503")


def test_probe_times_out_while_the_clock_stands_still(cluster: Kube32, port: int) -> None:
    cluster.create(build_server_pod(port, readinessProbe=build_probe(port, "/hang") | {"timeoutSeconds": 1}))
    wait_for_probe_failure(cluster, "context deadline exceeded")


def test_probe_is_not_answered_by_another_pod(cluster: Kube32, port: int) -> None:
    start(cluster, build_server_pod(port, "holder"))
    cluster.create(build_local_pod("exec sleep 600", container={"readinessProbe": build_probe(port)}))
    wait_for_probe_failure(cluster, f"connection refused; port {port} is in use by pod default/holder")
    assert not is_ready(cluster.get("pod/p"))
    assert cluster.logs("holder") == "listening\n"


def test_no_redirect_or_hook_reaches_a_stranger(cluster: Kube32, port: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        other_port = stranger.getsockname()[1]
        probe = build_probe(port, f"/redirect?http://127.0.0.1:{other_port}/")
        cluster.create(
            build_server_pod(port, readinessProbe=probe, lifecycle={"preStop": {"httpGet": {"port": other_port}}})
        )
        wait_for_probe_failure(cluster, f"port {other_port} is in use by a process outside this cluster")
        cluster.delete("pod/p")
        until(lambda: list_messages(cluster, "pod/p", "FailedPreStopHook"), "the hook fails")
        stranger.setblocking(False)
        with pytest.raises(BlockingIOError):
            stranger.accept()


@pytest.mark.parametrize(
    ("rule", "probe", "reason"),
    [
        ({"probes": "assume"}, build_probe(1), "its rule has `probes: assume`"),
        ({}, {"grpc": {"port": 1}}, "only HTTP and TCP probes are sent"),
        ({}, build_probe(1, host="db.invalid"), 'it names the host "db.invalid"'),
        ({}, {"exec": {"command": ["cat", "/tmp/ready"]}}, "is not run"),
    ],
)
def test_probe_that_is_not_sent_gets_the_event(
    cluster: Kube32, rule: dict[str, Any], probe: JsonObject, reason: str
) -> None:
    cluster.run_locally(image=IMAGE, **rule)
    cluster.create(build_local_pod("exec sleep 600", container={"readinessProbe": probe}))
    cluster.wait_for("pod/p", "condition=Ready")
    [message] = list_messages(cluster, "pod/p", "NotSimulated")
    assert reason in message


def test_webhook_reaches_only_a_ready_program_that_its_service_selects(
    cluster: Kube32, port: int, tmp_path: Path
) -> None:
    pod = install_webhook(cluster, port, tmp_path)
    secret = manifest("Secret", "s")
    cluster.create(pod)
    cluster.wait_for("pod/hook", "condition=Ready")
    with pytest.raises(ApiError, match="denied the request: hook says no"):
        cluster.create(secret)

    # The Service now selects a program that does not listen, while the first one still has the port.
    cluster.run_locally(image="mute")
    cluster.create(build_server_pod(port, "mute", command=["sleep", "600"], image="mute"))
    cluster.patch("service/hook", {"spec": {"selector": {"app": "mute"}, "ports": [{"port": 443, "targetPort": port}]}})
    cluster.wait_for("pod/mute", "condition=Ready")
    with pytest.raises(ApiError, match=r"failed calling webhook.*connection refused"):
        cluster.create(secret)

    cluster.create(build_server_pod(port, "unready", command=["sleep", "600"], readinessProbe=build_probe(port)))
    cluster.patch("service/hook", {"spec": {"selector": {"app": "unready"}}})
    with pytest.raises(ApiError, match=r'no endpoints available for service "hook"$'):
        cluster.create(secret)


@pytest.mark.slow
def test_webhook_call_waits_for_a_program_that_starts_again(
    port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "RESTART_SECONDS", NEVER)
    rules = tmp_path / "rules.yaml"
    rules.write_text(f"- match: {{image: '{IMAGE}'}}")
    options = Engine(**OPTIONS, store=f"sqlite:{tmp_path / 'db'}", local_programs=rules).options
    with Cluster(options) as cluster:
        pod = install_webhook(cluster, port, tmp_path)
        pod["spec"]["restartPolicy"] = "Always"
        cluster.create(pod)
        cluster.wait_for("pod/hook", "condition=Ready")
    with Cluster(options) as cluster, pytest.raises(ApiError, match="hook says no"):
        cluster.create(manifest("Secret", "s"))


@pytest.mark.parametrize(("is_declared", "image"), [(True, IMAGE), (False, IMAGE), (False, "example.com/renamed")])
def test_rollout_does_not_succeed_with_a_pod_that_crashes_on_a_port(
    cluster: Kube32, port: int, is_declared: bool, image: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(program, "STARTUP_SECONDS", NEVER)
    deployment = build_deployment(IMAGE)
    server = build_server_pod(port, ports=[{"containerPort": port}] if is_declared else [])
    deployment["spec"]["template"]["spec"]["containers"] = server["spec"]["containers"]
    cluster.create(deployment)
    [old] = [pod["metadata"]["name"] for pod in cluster.wait_for("pods", "condition=Ready")]
    until(lambda: cluster.logs(old), "the first pod listens")
    cluster.run_locally(image=image)
    containers = [server["spec"]["containers"][0] | {"image": image}]
    template = {"metadata": {"labels": {"new": "yes"}}, "spec": {"containers": containers}}
    cluster.patch("deployment/operator", {"spec": {"template": template}})
    [new] = cluster.wait_for("pods", lambda pod: get_status(pod)["restartCount"], labels="new")
    assert "deletionTimestamp" not in cluster.get(f"pod/{old}")["metadata"]
    explanation = explain(cluster, new["metadata"]["name"])
    assert f"port {port} is in use by pod default/{old}" in explanation
    assert "network: isolated" in explanation


def test_program_that_survives_a_possible_clash_becomes_ready(
    cluster: Kube32, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(program, "STARTUP_SECONDS", 0.01)
    for name in ("a", "b"):
        cluster.create(build_local_pod("exec sleep 600", name=name, container={"ports": [{"containerPort": port}]}))
    assert len(cluster.wait_for("pods", "condition=Ready")) == 2


@pytest.mark.parametrize("has_host_network", [False, True])
def test_probe_of_localhost_gets_the_event_unless_the_pod_shares_the_nodes_network(
    cluster: Kube32, has_host_network: bool
) -> None:
    container = {"readinessProbe": build_probe(1, host="localhost")}
    start(cluster, build_local_pod("echo; exec sleep 600", container=container, hostNetwork=has_host_network))
    assert ("would not reach it" in str(list_messages(cluster, "pod/p", "NotSimulated"))) != has_host_network


@pytest.mark.parametrize(
    ("response", "success"),
    [
        pytest.param(b"", False, id="none"),
        pytest.param(b"HTTP/1.1 101 Switching Protocols\r\n\r\n", False, id="below-200"),
        pytest.param(b"HTTP/1.0 200 OK\r\nContent-Encoding: gzip\r\n\r\nplain", True, id="undecodable-body"),
        pytest.param(b"HTTP/1.0 200 OK\r\nLink: " + b"a" * 9000 + b"\r\n\r\n", True, id="long-header"),
    ],
)
async def test_probe_is_one_request_whose_status_decides(response: bytes, success: bool) -> None:
    requests = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        spec = {"livenessProbe": build_probe(server.sockets[0].getsockname()[1])}
        prober = Prober(spec, lambda port: connect_socket(socket.socket(), "127.0.0.1", port))
        prober.start()
        assert (await prober.probe("liveness")).success == success
    [request] = requests
    assert b"Accept-Encoding" not in request


@pytest.mark.parametrize(("path", "is_reported"), [("/tmp/started", True), ("/dev/null", False)])
def test_exec_hook_that_writes_a_file_gets_the_event(cluster: Kube32, path: str, is_reported: bool) -> None:
    hook = {"exec": {"command": ["sh", "-c", f"echo >{path}"]}}
    cluster.create(build_local_pod("exec sleep 600", container={"lifecycle": {"postStart": hook}}))
    cluster.wait_for("pod/p", "condition=Ready")
    assert ("does not see the changes" in str(list_messages(cluster, "pod/p", "NotSimulated"))) == is_reported


def test_board_reports_the_probes_and_hooks_that_it_ignores(port: int) -> None:
    handlers = {
        "readinessProbe": build_probe(port),
        "livenessProbe": {"exec": {"command": ["false"]}},
        "lifecycle": {"preStop": {"httpGet": {"port": port}}},
    }
    with Cluster(tls_self_signed=True, clock="virtual") as boards:
        boards.run_locally(image=IMAGE)
        boards.create(build_local_pod("sleep 600", name="simulated", container=handlers | {"image": "busybox"}))
        start(boards, build_local_pod("echo up; exec sleep 600", name="plain"))
        start(boards, build_local_pod("echo up; exec sleep 600", container=handlers))
        boards.settle()
        [message] = list_messages(boards, "pod/p", "NotSimulated")
        for text in ("readiness probe", "liveness probe", "preStop hook"):
            assert text in message
        assert f"{message}; use --profile kubernetes" in str(get_engine(boards).history.log_requests().pop_warnings())
        assert message.partition(": ")[2] in explain(boards)
        for name in ("simulated", "plain"):
            assert list_messages(boards, f"pod/{name}", "NotSimulated") == []
