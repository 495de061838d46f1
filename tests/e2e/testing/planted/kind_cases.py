"""A suite as it would be written for kind: it knows nothing of the simulator, and creates its client at import."""

from __future__ import annotations

import os
import time  # noqa: TID251  # Like the suites that it stands for, this sleeps in real time.
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest
import yaml

CONFIG = yaml.safe_load(Path(os.environ["KUBECONFIG"]).read_text(encoding="utf-8"))
HTTP = httpx.Client(
    base_url=CONFIG["clusters"][0]["cluster"]["server"] + "/api/v1/namespaces/default",
    headers={"Authorization": "Bearer " + CONFIG["users"][0]["user"]["token"]},
    trust_env=False,
    verify=False,
)
FINISHED_TASK = {"metadata": {"name": "b", "labels": {"task": ""}}, "data": {"phase": "Succeeded"}}


def wait_until(condition: Callable[[], object]) -> None:
    for _ in range(120):
        if condition():
            return
        time.sleep(0.25)
    pytest.fail("gave up")


def run_task(name: str) -> None:
    HTTP.post("/configmaps", json={"metadata": {"name": name, "labels": {"task": ""}}}).raise_for_status()
    wait_until(lambda: HTTP.get(f"/configmaps/{name}").json().get("data", {}).get("phase") in ("Succeeded", "Failed"))


@pytest.fixture
def operator(bug: str) -> Iterator[None]:
    spec = {"containers": [{"name": "main", "image": "operator", "args": [bug]}]}
    HTTP.post("/pods", json={"metadata": {"name": "operator"}, "spec": spec})
    wait_until(lambda: HTTP.get("/pods/operator/log").text.count("watching") == 2)
    yield
    for resource in ("pods", "configmaps", "secrets"):
        HTTP.delete(f"/{resource}", params={"gracePeriodSeconds": 0})


@pytest.mark.usefixtures("operator")
@pytest.mark.kube32_accept(fields=["data.retries"])
def test_task() -> None:
    run_task("a")
    HTTP.post("/configmaps", json=FINISHED_TASK).raise_for_status()
    HTTP.post("/secrets", json={"metadata": {"name": "b"}}).raise_for_status()
    HTTP.delete("/configmaps/b").raise_for_status()
    wait_until(lambda: HTTP.get("/secrets/b").status_code == 404)
