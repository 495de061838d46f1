"""Test that the recorders reproduce the committed recordings. The simulator stands in for kube-apiserver."""

import json
from base64 import b64decode
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.conformance.player import CASES, Response
from tests.support.programs import DEFAULT_KUBECTL
from tests.support.servers import Server
from tools import record_protobuf_bodies
from tools.record_conformance import RecordingSession, check_version, record_file


def copy_without_results(source: Path, directory: Path) -> Path:
    case = json.loads(source.read_bytes())
    for step in case["steps"]:
        step.pop("expect", None)
    (directory / source.name).write_text(json.dumps(case))
    return directory / source.name


@pytest.mark.parametrize("name", ["crud/generatename", "crud/lifecycle-services", "list/paging", "table/pods"])
def test_http_recording_is_reproduced(name: str, bare_server: Server, tmp_path: Path) -> None:
    path = copy_without_results(CASES / f"{name}.json", tmp_path)
    record_file(path, bare_server.url, bare_server.token)
    assert path.read_text() == (CASES / f"{name}.json").read_text()


def test_watch_recording_is_reproduced(bare_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    original = CASES / "watch/basic.json"
    watches = [step["expect"] for step in json.loads(original.read_bytes())["steps"] if "watch" in step]
    counts = iter([count for watch in watches for count in (watch["initial"], len(watch["events"]))])
    # On a busy machine, silence does not mean that all events have arrived.
    monkeypatch.setattr("tools.record_conformance._wait_until_quiet", lambda stream: stream.wait_for(next(counts)))
    path = copy_without_results(original, tmp_path)
    record_file(path, bare_server.url, bare_server.token)
    assert path.read_text() == original.read_text()


def test_failed_case_is_left_unchanged(bare_server: Server, tmp_path: Path) -> None:
    text = json.dumps({"steps": [{"request": {"method": "GET", "path": "/missing"}, "unchecked": True}]})
    (tmp_path / "case.json").write_text(text)
    with pytest.raises(ValueError, match="step 1 is unchecked, but GET /missing failed"):
        record_file(tmp_path / "case.json", bare_server.url, bare_server.token)
    assert (tmp_path / "case.json").read_text() == text


def test_internal_error_does_not_replace_an_expectation() -> None:
    step = {"expect": {"status": 400}}
    RecordingSession({}, "http://127.0.0.1").compare(step, Response(500, "", [], ""), "1", "GET /")
    assert step == {"expect": {"status": 400}}


def test_server_of_another_release_is_refused() -> None:
    with pytest.raises(SystemExit, match=r"kube-apiserver is v1\.3\.0, but the simulator serves"):
        check_version("v1.3.0")


def test_protobuf_body_is_reproduced(bare_server: Server) -> None:
    entry = json.loads(record_protobuf_bodies.BODIES.read_bytes())[1]
    body = record_protobuf_bodies.record_body(Path(DEFAULT_KUBECTL.path()), bare_server.url, entry["command"])
    assert body == b64decode(entry["body"])


@pytest.mark.slow
def test_kubectl_output_is_recorded(tmp_path: Path) -> None:
    path = tmp_path / "case.json"
    path.write_text(json.dumps({"steps": [{"run": "get pods"}]}))
    with Cluster(profile="kubernetes", controllers="none", nodes=0) as cluster:
        record_file(path, cluster.url)
    (step,) = json.loads(path.read_bytes())["steps"]
    assert step["expect"] == {"exit": 0, "stdout": [""], "stderr": ["No resources found in ${ns} namespace."]}
