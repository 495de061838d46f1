"""Correct clients, such as a pod launcher and an operator. Each has switches that plant one bug."""

from __future__ import annotations

import json
import threading
import time  # noqa: TID251  # Like the programs that they stand for, these sleep in real time.
from collections.abc import Callable, Iterator
from typing import Any
from uuid import uuid4

import httpx
import websocket

JsonObject = dict[str, Any]
SCRIPT = "echo first; sleep 20; echo last"
LOG_TIMEOUT = 1.5
RENEW_ATTEMPTS = 3
STDOUT_CHANNEL = 1
STATUS_CHANNEL = 3


class TaskError(Exception):
    """The task's pod failed or was lost."""


def retry(send: Callable[[], httpx.Response]) -> httpx.Response:
    while True:
        try:
            response = send()
            if response.status_code not in (429, 500):
                return response
        except httpx.TransportError:
            pass
        time.sleep(0.2)


def stream_lines(http: httpx.Client, path: str, *, timeout: float | None = None, **params: str) -> Iterator[str]:
    """Yield the lines of a watch or log until it ends for any reason."""
    try:
        with http.stream("GET", path, params=params, timeout=timeout) as response:
            if response.status_code == 200:
                yield from response.iter_lines()
    except httpx.TransportError:
        pass


class Launcher:
    """Runs a pod to completion, returns its log, and deletes it."""

    def __init__(self, http: httpx.Client, bug: str) -> None:
        self.http = http
        self.bug = bug

    def run(self) -> str:
        name = self.create()
        try:
            self.wait(name, "Running", "Succeeded")
            # A launcher that trusts the followed log must not cut it short, or it would fail without faults.
            timeout = None if self.bug in ("follows-log-without-timeout", "trusts-followed-log") else LOG_TIMEOUT
            lines = list(stream_lines(self.http, f"/pods/{name}/log", timeout=timeout, follow="true"))
            self.wait(name, "Succeeded")
            if self.bug == "trusts-followed-log":
                return "".join(f"{line}\n" for line in lines)
            return self.send("GET", f"/pods/{name}/log").text
        finally:
            if self.bug == "ignores-failed-delete":
                self.http.delete(f"/pods/{name}")
            else:
                self.send("DELETE", f"/pods/{name}")

    def send(self, method: str, path: str, **options: Any) -> httpx.Response:
        if self.bug == "never-retries":
            return self.http.request(method, path, **options).raise_for_status()
        return retry(lambda: self.http.request(method, path, **options))

    def create(self) -> str:
        metadata = {"generateName": "task-"} if self.bug == "generates-name" else {"name": f"task-{uuid4().hex[:5]}"}
        container = {"name": "main", "image": "busybox", "command": ["sh", "-c", SCRIPT]}
        pod = {"metadata": metadata, "spec": {"restartPolicy": "Never", "containers": [container]}}
        response = self.send("POST", "/pods", json=pod)
        while response.json().get("reason") == "Conflict":
            if self.bug == "takes-conflict-for-existing":
                self.wait_until_listed(metadata["name"])
            response = self.send("POST", "/pods", json=pod)
        if response.status_code == 409 and self.bug != "fails-on-already-exists":
            return metadata["name"]
        return str(response.raise_for_status().json()["metadata"]["name"])

    def wait_until_listed(self, name: str) -> None:
        next(pod for pod in self.observe(name) if pod is not None)

    def wait(self, name: str, *phases: str) -> None:
        for pod in self.observe(name):
            is_terminating = pod is not None and "deletionTimestamp" in pod["metadata"]
            if pod is None or (is_terminating and self.bug != "ignores-terminating"):
                if self.bug != "ignores-deletion":
                    raise TaskError("the pod was deleted")
            elif pod["status"]["phase"] in phases:
                return
            elif pod["status"].get("reason") == "Evicted" and self.bug != "ignores-eviction":
                if self.bug == "expects-log-path":
                    raise TaskError(pod["metadata"]["annotations"]["log-path"])
                raise TaskError("the pod was evicted")

    def observe(self, name: str) -> Iterator[JsonObject | None]:
        selector = f"metadata.name={name}"
        while True:
            listed = self.send("GET", "/pods", params={"fieldSelector": selector}).json()
            yield next(iter(listed["items"]), None)
            version = listed["metadata"]["resourceVersion"]
            for line in stream_lines(self.http, "/pods", watch="1", fieldSelector=selector, resourceVersion=version):
                event = json.loads(line)
                if event["type"] != "ERROR":
                    yield None if event["type"] == "DELETED" else event["object"]
            if self.bug == "takes-end-of-watch-for-timeout":
                raise TaskError("timed out")
            if self.bug == "returns-with-its-watch":
                return


class Operator:
    """Gives each ConfigMap with the label `task` a Secret, and then marks the ConfigMap as done."""

    def __init__(self, http: httpx.Client, bug: str) -> None:
        self.http = http
        self.bug = bug
        self.stopped = threading.Event()

    def run(self) -> None:
        version = ""
        while not self.stopped.is_set():
            if not version:
                listed = retry(lambda: self.http.get("/configmaps", params={"labelSelector": "task"})).json()
                version = listed["metadata"]["resourceVersion"]
                for item in listed["items"]:
                    self.reconcile(item)
            for line in stream_lines(
                self.http, "/configmaps", watch="1", labelSelector="task", resourceVersion=version
            ):
                event = json.loads(line)
                if event["type"] == "ERROR":
                    version = version if self.bug == "never-relists" else ""
                    break
                version = event["object"]["metadata"]["resourceVersion"]
                self.reconcile(event["object"])
            if self.bug == "stops-with-its-watch":
                return
            time.sleep(0.2)

    def reconcile(self, task: JsonObject) -> None:
        name = task["metadata"]["name"]
        while "done" not in task.get("data", {}):
            retry(lambda: self.http.post("/secrets", json={"metadata": {"name": name}}))
            done = {**task, "data": {"done": "yes"}}
            response = retry(lambda: self.http.put(f"/configmaps/{name}", json=done))  # noqa: B023
            if response.status_code != 409 or self.bug == "ignores-conflict":
                return
            task = retry(lambda: self.http.get(f"/configmaps/{name}")).json()


def create_after_watching(http: httpx.Client, bug: str) -> None:
    """Create a Secret unless one exists, twice. The bug is to ask only a watch's cache."""
    cache: list[str] = []

    def fill_cache() -> None:
        for line in stream_lines(http, "/secrets", watch="1"):
            cache.append(line)

    threading.Thread(target=fill_cache, daemon=True).start()
    metadata = {"generateName": "key-"} if bug == "trusts-cache" else {"name": "key"}
    for delay in (0, 0.8):
        time.sleep(delay)
        if not cache:
            retry(lambda: http.post("/secrets", json={"metadata": metadata}))


class Leader:
    """Renews a Lease, and steps down when it has not been able to for `RENEW_ATTEMPTS` attempts."""

    def __init__(self, http: httpx.Client, bug: str) -> None:
        self.http = http
        self.bug = bug
        self.is_leader = True

    def lead(self, renewals: int) -> None:
        url = self.http.base_url.join("/apis/coordination.k8s.io/v1/namespaces/default/leases/leader")
        for count in range(1, renewals + 1):
            if not any(self.renew(url, count) for _ in range(RENEW_ATTEMPTS)):
                self.is_leader = self.bug == "keeps-leading"
                return

    def renew(self, url: httpx.URL, count: int) -> bool:
        patch = {"metadata": {"annotations": {"renewals": str(count)}}}
        try:
            return self.http.patch(url, json=patch, headers={"Content-Type": "application/merge-patch+json"}).is_success
        except httpx.TransportError:
            return False


def run_command(http: httpx.Client, bug: str) -> bytes:
    """Return the output of a command in a pod. The bug is to take the end of the session for that of the command."""
    url = f"{http.base_url.copy_with(scheme='ws')}pods/shell/exec?command=echo&command=hi&stdout=1"
    session = websocket.create_connection(url, subprotocols=["v4.channel.k8s.io"], suppress_origin=True)
    channels: dict[object, bytes] = {}
    while isinstance(message := session.recv(), bytes):
        channels[message[0]] = channels.get(message[0], b"") + message[1:]
    if STATUS_CHANNEL not in channels and bug != "ignores-missing-status":
        raise TaskError("the session ended without a result")
    return channels.get(STDOUT_CHANNEL, b"")
