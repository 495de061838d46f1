"""Test code that launches pods and reacts to what they do. See docs/how-to/pods.md."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from uuid import uuid4

import pytest
from kubernetes import client, config, stream, watch
from urllib3.exceptions import HTTPError

from kube32_sim.testing import ExecRequest, ExecResult, Kube32

pytestmark = pytest.mark.kube32(profile="kubernetes")


class TaskError(Exception):
    """A task could not be completed."""


def run_task(api: client.CoreV1Api, image: str, command: list[str] | None = None, attempts: int = 3) -> str:
    """The code under test: run a pod until it succeeds and return its log. It knows nothing about the simulator."""
    spec = {"restartPolicy": "OnFailure", "containers": [{"name": "task", "image": image, "command": command}]}
    name = f"task-{uuid4().hex[:8]}"
    pod: Any = {"metadata": {"name": name}, "spec": spec}
    try:
        api.create_namespaced_pod("default", pod)
        return wait_for_output(api, name, image, attempts)
    except (client.ApiException, HTTPError):
        with suppress(client.ApiException):  # The pod may exist even if creating it seemed to fail.
            api.delete_namespaced_pod(name, "default")
        raise


def wait_for_output(api: client.CoreV1Api, name: str, image: str, attempts: int) -> str:
    events = watch.Watch().stream(api.list_namespaced_pod, "default", field_selector=f"metadata.name={name}")
    for event in events:
        pod = event["object"]
        if pod.status.phase == "Succeeded":
            return str(api.read_namespaced_pod_log(name, "default"))
        if pod.status.phase == "Failed" or pod.metadata.deletion_timestamp:
            raise TaskError("the pod was evicted or deleted")
        for status in pod.status.container_statuses or ():
            if status.state.waiting and status.state.waiting.reason in ("ErrImagePull", "ImagePullBackOff"):
                raise TaskError(f"cannot pull {image}")
            failure = status.last_state.terminated
            if failure and (failure.reason == "OOMKilled" or status.restart_count >= attempts):
                raise TaskError(f"{failure.reason}, exit code {failure.exit_code}")
    raise TaskError("the watch ended")


@pytest.fixture
def api(kube32: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config() as api_client:
        yield client.CoreV1Api(api_client)


def test_task_returns_the_output_of_its_command(api: client.CoreV1Api) -> None:
    assert run_task(api, "busybox", ["sh", "-c", "echo $((6 * 7)) rows"]) == "42 rows\n"


def test_task_is_retried(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.set_behavior(image="etl:*", runs=[{"exit_code": 1, "log": "refused\n"}, {"exit_code": 0, "log": "done\n"}])

    assert run_task(api, "etl:1") == "done\n"

    (pod,) = kube32.list("pods")
    assert kube32.logs(pod["metadata"]["name"], previous=True) == "refused\n"


def test_task_that_runs_out_of_memory_fails(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.set_behavior(image="etl:*", reason="OOMKilled")
    with pytest.raises(TaskError, match="OOMKilled, exit code 137"):
        run_task(api, "etl:1")


def test_missing_image_is_reported(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.set_behavior(image="etl:typo", pull_error="not found")
    with pytest.raises(TaskError, match="cannot pull etl:typo"):
        run_task(api, "etl:typo")


def test_function_answers_exec(kube32: Kube32, api: client.CoreV1Api) -> None:
    @kube32.on_exec
    def answer(request: ExecRequest) -> ExecResult | None:
        return ExecResult(stdout="3 rows\n") if request.command[0] == "psql" else None

    pod: Any = {"metadata": {"name": "db"}, "spec": {"containers": [{"name": "db", "image": "postgres:17"}]}}
    api.create_namespaced_pod("default", pod)
    kube32.wait_for("pod/db", "condition=Ready")
    output = stream.stream(api.connect_get_namespaced_pod_exec, "db", "default", command=["psql"], stdout=True)
    assert output == "3 rows\n"
