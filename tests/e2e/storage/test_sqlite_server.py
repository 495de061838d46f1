"""End-to-end tests for the SQLite store with a full disk and after a crash."""

import json
import resource
import urllib.request
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from pathlib import Path
from typing import Any

import pytest

from tests.support.objects import config_map
from tests.support.servers import CLONE, FAST, Server, clean_up_process, killable_server, start_command
from tests.support.waiting import WAIT_TIMEOUT, until

MAPS = "/api/v1/namespaces/default/configmaps"
StartServer = Callable[..., AbstractContextManager[Server]]


def limit_file_size(server: Server, size: int) -> None:
    """Simulate a full disk by limiting the size of the server's files."""
    _, hard = resource.prlimit(server.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (size, hard))


def events(server: Server, since: str) -> list[tuple[tuple[str, str], Any]]:
    """Watch ConfigMaps for one second and return ((event type, name), object) pairs."""
    with urllib.request.urlopen(f"{server.url}{MAPS}?watch=1&resourceVersion={since}&timeoutSeconds=1") as response:
        received = [json.loads(line) for line in response]
    return [((event["type"], event["object"]["metadata"]["name"]), event["object"]) for event in received]


@pytest.mark.slow
def test_full_disk_rejects_writes_until_space_is_freed(start_server: StartServer, tmp_path: Path) -> None:
    path = tmp_path / "store"
    with start_server(*FAST, "--store", f"sqlite:{path}") as server, closing(server.http()) as http:
        http.post(MAPS, config_map("before", room=""))
        until(lambda: [ready(node) for node in http.get("/api/v1/nodes")["items"]] == [True, True], "boards are ready")
        watched = http.get(MAPS)["metadata"]["resourceVersion"]
        limit_file_size(server, path.with_name("store-wal").stat().st_size)
        status, response = http.request("POST", MAPS, config_map("during", room="x" * 100_000))
        assert status == 503, response
        assert response["reason"] == "ServiceUnavailable"
        assert "the store cannot be written: " in response["message"]
        assert str(path) in response["message"]
        assert http.request("GET", f"{MAPS}/during")[0] == 404
        assert [item["metadata"]["name"] for item in http.get(MAPS)["items"]] == ["before"]
        assert http.request("DELETE", f"{MAPS}/before")[0] == 503
        assert http.request("PATCH", f"{MAPS}/before", {"data": {"a": "b"}})[0] == 503
        assert http.get(f"{MAPS}/before")["data"] == {"room": ""}
        assert "the store cannot be written" in server.log.read_text()
        limit_file_size(server, resource.RLIM_INFINITY)
        until(lambda: http.request("POST", MAPS, config_map("after", room=""))[0] == 201, "writes succeed again")
        assert [summary for summary, _ in events(server, watched)] == [("ADDED", "after")]
        renewed = renewals(http)
        until(lambda: all(renewals(http)[name] > text for name, text in renewed.items()), "boards renew their leases")
        assert all(ready(node) for node in http.get("/api/v1/nodes")["items"])
        assert "the store can be written again" in server.log.read_text()


def ready(node: dict[str, Any]) -> bool:
    conditions = node.get("status", {}).get("conditions", [])
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


def renewals(http: Any) -> dict[str, str]:
    leases = http.get("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases")["items"]
    return {lease["metadata"]["name"]: lease["spec"]["renewTime"] for lease in leases}


@pytest.mark.slow
def test_startup_fails_cleanly_on_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("COVERAGE_PROCESS_CONFIG", raising=False)  # coverage.py could not write its file either.
    path, log = tmp_path / "store", tmp_path / "log"
    with killable_server(tmp_path, "--store", f"sqlite:{path}") as server, closing(server.http()) as http:
        http.post(MAPS, config_map("before", room=""))
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (path.stat().st_size // 2, hard))
    try:
        process = start_command(["serve", "--port", "0", "--kubeconfig", "config", "--store", f"sqlite:{path}"], log)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert process.wait(WAIT_TIMEOUT) == 1
    clean_up_process(process)
    lines = [line for line in log.read_text().splitlines() if line.startswith("kube32-sim: ")]
    assert lines == [
        f"kube32-sim: --store: {path} cannot be written: disk I/O error; free up disk space or use another file"
    ]
    assert "Traceback" not in log.read_text()
    with killable_server(tmp_path, "--store", f"sqlite:{path}") as server, closing(server.http()) as http:
        assert http.get(f"{MAPS}/before")["data"] == {"room": ""}


def test_acknowledged_writes_and_watch_history_survive_kill(tmp_path: Path) -> None:
    options = ("--store", f"sqlite:{tmp_path / 'store'}", "--nodes", "0")
    with killable_server(tmp_path, *options) as server, closing(server.http()) as http:
        first = http.post(MAPS, config_map("first", room=""))
        since = http.get(MAPS)["metadata"]["resourceVersion"]
        second = http.post(MAPS, config_map("second", room=""))
        http("DELETE", f"{MAPS}/first")
    with killable_server(tmp_path, *options) as server, closing(server.http()) as http:
        assert http.get(f"{MAPS}/second") == second
        assert http.request("GET", f"{MAPS}/first")[0] == 404
        third = http.post(MAPS, config_map("third", room=""))
        assert int(third["metadata"]["resourceVersion"]) > int(second["metadata"]["resourceVersion"])
        received = events(server, since)
        assert [summary for summary, _ in received] == [("ADDED", "second"), ("DELETED", "first"), ("ADDED", "third")]
        assert received[1][1]["metadata"]["uid"] == first["metadata"]["uid"]


@pytest.mark.parametrize(
    ("prepare", "expected"),
    [
        (lambda path: path.mkdir(), "is a directory"),
        (lambda path: path.write_text("remember the milk"), "is not a kube32-sim store"),
        (lambda path: path.symlink_to(CLONE / "none" / "there"), "cannot be opened"),
    ],
)
@pytest.mark.slow
def test_invalid_store_path_fails_startup_with_one_line_error(
    tmp_path: Path, prepare: Callable[[Path], object], expected: str
) -> None:
    path, log = tmp_path / "store", tmp_path / "log"
    prepare(path)
    process = start_command(["serve", "--port", "0", "--kubeconfig", "config", "--store", f"sqlite:{path}"], log)
    assert process.wait(WAIT_TIMEOUT) == 1
    clean_up_process(process)
    [line] = log.read_text().splitlines()
    assert line.startswith(f"kube32-sim: --store: {path} ")
    assert expected in line
