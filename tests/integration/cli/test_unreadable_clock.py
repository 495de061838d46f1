"""Test `preview` and `snapshot save` when they cannot read the Clock, which has a simulator's time and settings."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client.http import HttpClient
from tests.support.objects import pod_manifest

CLOCK = "/apis/sim.kube32.io/v1alpha1/clocks/cluster"


@pytest.fixture(params=[False, True], ids=["default", "strict"])
def cluster(request):
    with Cluster(profile="kestrel", clock="virtual", strict=request.param) as cluster:
        yield cluster


@pytest.fixture
def fail_requests(monkeypatch):
    """Return a function that fails the requests for some paths, and can make the server look like a real cluster."""
    original = HttpClient.request

    def fail(code, *paths, is_simulator=True):
        async def request(self, method, path, *args, **options):
            if path in paths:
                raise ApiError(code, "Injected", "injected failure")
            result = await original(self, method, path, *args, **options)
            if path == "/apis" and not is_simulator:
                result["groups"] = [group for group in result["groups"] if group["name"] != "sim.kube32.io"]
            if path == "/apis/apps/v1" and not is_simulator:  # They would show that the board runs release 0.2.
                result["resources"] = [each for each in result["resources"] if "statefulsets" not in each["name"]]
            if path == "/version" and not is_simulator:
                result["gitVersion"] = "v1.33.0-kube32"
            return result

        monkeypatch.setattr(HttpClient, "request", request)

    return fail


@pytest.fixture
def preview(cluster, run_cli, tmp_path):
    """Return a function that previews a pod which only Kestrel refuses, because kube32's scheduler ignores CPU."""
    container = {"name": "app", "image": "app", "resources": {"requests": {"cpu": "1000"}}}
    path = tmp_path / "pod.json"
    path.write_text(json.dumps(pod_manifest(containers=[container])), encoding="utf-8")
    return lambda *options: run_cli("preview", "--server", cluster.url, "-f", path, *options)


@pytest.mark.parametrize("paths", [[CLOCK], [CLOCK, "/apis"]], ids=["clock", "clock-and-discovery"])
@pytest.mark.parametrize("code", [429, 503])
def test_preview_fails_instead_of_assuming_another_scheduler(preview, fail_requests, code, paths):
    assert "Insufficient cpu" in preview().stdout
    fail_requests(code, *paths)
    result = preview()
    assert result.exit_code == 1
    (line,) = result.stderr.splitlines()
    assert line.endswith(": injected failure")


@pytest.mark.parametrize("code", [429, 503])
def test_save_fails_and_keeps_the_earlier_snapshot(cluster, run_cli, fail_requests, tmp_path, code):
    path = tmp_path / "snapshot.yaml"
    assert run_cli("snapshot", "save", path, "--server", cluster.url).exit_code == 0
    earlier = path.read_bytes()
    fail_requests(code, CLOCK)
    result = run_cli("snapshot", "save", path, "--server", cluster.url)
    assert result.exit_code == 1
    assert "injected failure" in result.stderr
    assert path.read_bytes() == earlier


def test_preview_needs_a_profile_if_a_simulators_clock_is_forbidden(preview, fail_requests):
    fail_requests(403, CLOCK)
    result = preview()
    assert result.exit_code == 1
    assert "pass the --profile that the simulator has" in result.stderr
    assert "Insufficient cpu" in preview("--profile", "kestrel").stdout


def test_save_needs_no_access_to_the_clock(cluster, run_cli, fail_requests, tmp_path):
    fail_requests(403, CLOCK)
    assert run_cli("snapshot", "save", tmp_path / "snapshot.yaml", "--server", cluster.url).exit_code == 0


@pytest.mark.parametrize(("code", "is_simulator"), [(404, True), (403, False), (404, False), (502, False)])
def test_absent_clock_is_no_error(cluster, run_cli, preview, fail_requests, tmp_path, code, is_simulator):
    fail_requests(code, CLOCK, is_simulator=is_simulator)
    assert preview().exit_code == 0
    assert run_cli("snapshot", "save", tmp_path / "snapshot.yaml", "--server", cluster.url).exit_code == 0
