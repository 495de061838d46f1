"""Test that the recorders reproduce the committed recordings. The simulator stands in for kube-apiserver."""

import json
from base64 import b64decode
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.conformance.apis import recording
from tests.conformance.apiserver.comparison import Request
from tests.conformance.evaluation import KNOWN_GAPS, assert_only_gaps_differ
from tests.conformance.player import CASES, Response
from tests.support.programs import DEFAULT_KUBECTL
from tests.support.servers import Server
from tools import record_conformance, record_protobuf_bodies
from tools.known_gaps import update_known_gaps
from tools.record_conformance import RecordingSession, check_version, record_file
from tools.record_objects import record_case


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
    RecordingSession({}, "http://127.0.0.1").compare(step, Response(500, "", [], "panic"), "1", "GET /")
    assert step == {"expect": {"status": 400}, "internalError": "panic"}


async def test_differing_step_is_found() -> None:
    request = {"method": "GET", "path": "/version"}
    steps = [{"request": request, "only": "status", "expect": {"status": status}} for status in (200, 404)]
    differing = await record_conformance.find_differences({"steps": steps})
    assert differing == {"2": ["step 2 GET /version: status: expected 404, got 200"]}


def test_differing_object_is_found(tmp_path: Path) -> None:
    path = "/api/v1/namespaces/other/configmaps"
    case = {"requests": [{"method": "POST", "path": path, "body": {"metadata": {"name": "a"}}}]}
    with recording.running_simulator(tmp_path) as server:
        record_case(server, case)
        server.send(Request("POST", "/api/v1/namespaces", {"metadata": {"name": "other"}}))
        differing = recording.find_differences(server, case)
    assert differing["1"][1:] == ["code: real '404 namespaces \"other\" not found', simulated '201'"]


@pytest.fixture
def gaps_file(tmp_path: Path) -> Path:
    (tmp_path / "gaps.json").write_text(json.dumps({"a/b": {"reason": "Known.", "steps": ["1"]}}))
    return tmp_path / "gaps.json"


def test_new_difference_is_kept_and_reported(gaps_file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    update_known_gaps("a/b", {"1": ["old"], "2": ["expected 404, got 200"]}, gaps_file)
    gap = json.loads(gaps_file.read_bytes())["a/b"]
    assert gap == {"reason": "Known. MISSING REASON for step 2.", "steps": ["1", "2"]}
    assert "a/b differs from the simulator:\n  expected 404, got 200\n" in capsys.readouterr().out


def test_known_difference_keeps_its_reason(gaps_file: Path) -> None:
    update_known_gaps("a/b", {"1": ["old"]}, gaps_file)
    assert json.loads(gaps_file.read_bytes()) == {"a/b": {"reason": "Known.", "steps": ["1"]}}


def test_gap_is_removed_if_the_servers_agree(gaps_file: Path) -> None:
    update_known_gaps("a/b", {}, gaps_file)
    assert json.loads(gaps_file.read_bytes()) == {}


def test_replay_fails_if_a_known_gap_matches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(KNOWN_GAPS, "a/b", {"reason": "Known.", "steps": ["1"]})
    with pytest.raises(AssertionError, match="now match"):
        assert_only_gaps_differ("a/b", {})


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
