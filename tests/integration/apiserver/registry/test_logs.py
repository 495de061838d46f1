"""Test container selection and log options for pod logs."""

from typing import Any

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry import logs
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import patch_pod_status, set_container_state
from tests.support.objects import node, pod

RUNNING = {"running": {"startedAt": "2026-01-01T00:00:30Z"}}
WAITING = {"waiting": {"reason": "CrashLoopBackOff"}}
TERMINATED = {"terminated": {"exitCode": 1, "startedAt": "2026-01-01T00:00:10Z", "finishedAt": "2026-01-01T00:00:20Z"}}


async def create_pod(cluster: Engine, *states: JsonObject, text: str = "on\noff\n", **metadata: Any) -> None:
    """Create the bound pod `p`, whose container `c` has the given state and last state."""
    body = pod("p", spec={"nodeName": "n"}, annotations={"sim.kube32.io/log": text}, **metadata)
    await cluster.client.create(NODES, "", node("n"))
    await cluster.client.create(PODS, "default", body)
    if states:
        await set_container_state(cluster, *states)


def read_log(cluster: Engine, **options: Any) -> logs.LogContents:
    log = logs.read(cluster.registry, write_request(cluster, PODS, "p", "log"), LogOptions(**options))
    assert log is not None
    return log


def log_text(cluster: Engine, **options: Any) -> str:
    log = read_log(cluster, **options)
    return logs.LogFormatter(LogOptions(**options), cluster.clock.now()).format(log.chunks).decode(errors="replace")


def log_error(cluster: Engine, **options: Any) -> str:
    with pytest.raises(ApiError) as caught:
        read_log(cluster, **options)
    assert caught.value.code == 400
    return caught.value.message


@pytest.mark.parametrize(
    ("states", "started"),
    [((RUNNING,), "30"), ((RUNNING, TERMINATED), "30"), ((TERMINATED,), "10"), ((WAITING, TERMINATED), "10")],
    ids=["running", "restarted", "ended", "in back-off"],
)
async def test_log_comes_from_latest_run(cluster: Engine, states: tuple[JsonObject, ...], started: str) -> None:
    await create_pod(cluster, *states)
    stamp = f"2026-01-01T00:00:{started}"
    assert log_text(cluster, timestamps=True) == f"{stamp}.000000000Z on\n{stamp}.000001000Z off\n"


async def test_log_of_waiting_container_is_rejected(cluster: Engine) -> None:
    await create_pod(cluster)
    assert log_error(cluster) == 'container "c" in pod "p" is waiting to start: ContainerCreating'
    await set_container_state(cluster, {"waiting": {"reason": "ErrImagePull"}})
    assert log_error(cluster) == 'container "c" in pod "p" is waiting to start: image can\'t be pulled'


async def test_failed_pod_has_a_log_only_while_its_container_exists(cluster: Engine) -> None:
    await create_pod(cluster)
    await patch_pod_status(cluster, "p", phase="Failed")
    assert log_error(cluster) == 'container "c" in pod "p" is not available'
    unknown = {"exitCode": 137, "reason": "ContainerStatusUnknown"}
    await set_container_state(cluster, {"terminated": unknown})
    assert log_error(cluster) == 'container "c" in pod "p" is terminated'
    await set_container_state(cluster, {"terminated": unknown | {"containerID": "sim://1"}})
    assert log_text(cluster) == "on\noff\n"
    await patch_pod_status(cluster, "p", reason="Evicted")
    assert log_text(cluster) == "unable to retrieve container logs for sim://1"


@pytest.mark.parametrize("state", [RUNNING, WAITING, TERMINATED], ids=["running", "in back-off", "ended"])
async def test_previous_returns_last_terminated_run(cluster: Engine, state: JsonObject) -> None:
    await create_pod(cluster, state)
    assert log_error(cluster, previous=True) == 'previous terminated container "c" in pod "p" not found'
    await set_container_state(cluster, state, TERMINATED)
    stamp = "2026-01-01T00:00:10.000001000Z"
    assert log_text(cluster, previous=True, timestamps=True, tail_lines=1) == f"{stamp} off\n"


async def test_since_options_omit_older_lines(cluster: Engine) -> None:
    assert isinstance(cluster.clock, VirtualClock)
    await create_pod(cluster, RUNNING)
    await cluster.clock.advance(40.9)
    now = cluster.clock.now()
    for since, lines in ((9, ""), (10, "on\noff\n"), (2**63 - 1, "on\noff\n")):
        assert log_text(cluster, since_seconds=since) == lines
    for moment, lines in ((now - 9.9, ""), (now - 10.9, "on\noff\n"), (0.0, "on\noff\n"), (now + 1e9, "")):
        assert log_text(cluster, since_time=moment) == lines
    assert log_text(cluster, since_seconds=9, timestamps=True) == ""


@pytest.mark.parametrize(
    ("text", "options", "lines"),
    [
        ("", {}, ""),
        ("\n", {}, "\n"),
        ("a", {}, "a\n"),
        ("a\n\nb\n", {"tail_lines": 2}, "\nb\n"),
        ("a\nb", {"tail_lines": 0}, ""),
        ("a\nb", {"tail_lines": 9}, "a\nb\n"),
        ("a\x0bb\x0c\u2028c\nd", {"tail_lines": 2}, "a\x0bb\x0c\u2028c\nd\n"),
        ("a\nbcd", {"limit_bytes": 4}, "a\nbc"),
        ("a\nbcd", {"tail_lines": 1, "limit_bytes": 2}, "bc"),
        ("é", {"limit_bytes": 1}, "\ufffd"),  # The limit can split a character.
    ],
)
async def test_tail_lines_and_limit_bytes_truncate_log(
    cluster: Engine, text: str, options: JsonObject, lines: str
) -> None:
    await create_pod(cluster, RUNNING, text=text)
    assert log_text(cluster, **options) == lines


async def test_unbound_pod_has_no_log(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p"))
    assert logs.read(cluster.registry, write_request(cluster, PODS, "p", "log"), LogOptions()) is None


async def test_container_name_is_required_and_validated(cluster: Engine) -> None:
    images = [{"name": name, "image": "i"} for name in ("a", "b")]
    spec = {"nodeName": "n", "containers": images, "initContainers": [{"name": "first", "image": "i"}]}
    await cluster.client.create(NODES, "", node("n"))
    await cluster.client.create(PODS, "default", pod("p", spec=spec))
    assert log_error(cluster) == "a container name must be specified for pod p, choose one of: [first a b]"
    assert log_error(cluster, container="x") == "container x is not valid for pod p"
    await patch_pod_status(cluster, "p", containerStatuses=[{"name": "a", "state": RUNNING}])
    assert log_error(cluster, container="first").startswith('container "first" in pod "p" is waiting to start')


async def test_log_returns_404_if_node_is_missing(cluster: Engine) -> None:
    await create_pod(cluster, RUNNING)
    await cluster.client.delete(NODES, "", "n")
    with pytest.raises(ApiError, match=r'^pods "n" not found$') as caught:
        read_log(cluster)
    assert caught.value.code == 404


async def test_only_running_container_log_can_be_followed(cluster: Engine) -> None:
    await create_pod(cluster, RUNNING, TERMINATED)
    log = read_log(cluster)
    assert log.run == logs.get_current_attempt(await cluster.client.get(PODS, "default", "p"), "c")
    assert read_log(cluster, previous=True).run is None
    await set_container_state(cluster, RUNNING, TERMINATED, restarts=1)
    assert read_log(cluster).run not in (None, log.run)
    await set_container_state(cluster, WAITING, TERMINATED, restarts=1)
    assert read_log(cluster).run is None
