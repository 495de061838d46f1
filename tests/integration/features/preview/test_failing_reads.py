"""A preview gives no answer that depends on objects which the server has failed to list."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client.http import HttpClient
from kube32_sim.features.faults import middleware
from tests.support.objects import pod_manifest

QUOTAS = "/api/v1/resourcequotas"


@pytest.fixture
def cluster():
    """A cluster whose quota forbids any pod."""
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        quota = {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}}
        cluster.create({"apiVersion": "v1", "kind": "ResourceQuota", **quota})
        cluster.settle()
        yield cluster


@pytest.fixture
def preview(cluster, run_cli, tmp_path):
    path = tmp_path / "pod.json"
    path.write_text(
        json.dumps(pod_manifest({"envFrom": [{"configMapRef": {"name": "settings", "optional": True}}]})),
        encoding="utf-8",
    )
    return lambda *options: run_cli("preview", "--server", cluster.url, "-f", path, *options)


@pytest.fixture
def fail_requests(monkeypatch):
    original = HttpClient.request

    def fail(code, failing_path):
        async def request(self, method, path, *args, **options):
            if path == failing_path:
                raise ApiError(code, "Injected", "injected failure")
            return await original(self, method, path, *args, **options)

        monkeypatch.setattr(HttpClient, "request", request)

    return fail


@pytest.fixture
def throttle_quotas(cluster, monkeypatch):
    monkeypatch.setattr(middleware, "CLI_USER_AGENT_PREFIX", "nobody/")  # Our own commands are exempt from faults.

    def throttle(times):
        rule = {"name": "busy", "match": {"resources": ["resourcequotas"]}, "effect": {"status": 429, "retryAfter": 0}}
        scenario = {"metadata": {"name": "cluster"}, "spec": {"rules": [rule | {"times": times}]}}
        cluster.apply({"apiVersion": "sim.kube32.io/v1alpha1", "kind": "FaultScenario", **scenario})

    return throttle


def test_throttled_list_is_repeated(throttle_quotas, preview):
    throttle_quotas(10)
    result = preview()
    assert result.exit_code == 1
    assert "exceeded quota: none" in result.stdout + result.stderr


def test_list_that_stays_throttled_is_an_error(cluster, throttle_quotas, preview):
    throttle_quotas(11)
    result = preview()
    assert result.exit_code == 1
    assert f"cannot read the cluster at {cluster.url}: resourcequotas: " in result.stderr
    assert result.stdout == ""


@pytest.mark.parametrize(("code", "path"), [(401, QUOTAS), (500, QUOTAS), (503, "/apis"), (504, "/api/v1")])
def test_failed_read_is_an_error(preview, fail_requests, code, path):
    fail_requests(code, path)
    result = preview()
    assert result.exit_code == 1
    assert result.stderr.endswith(": injected failure\n")
    assert result.stdout == ""


def test_forbidden_list_is_only_a_warning(preview, fail_requests):
    fail_requests(403, QUOTAS)
    result = preview()
    assert result.exit_code == 0
    assert "resourcequotas cannot be read" in result.stderr


@pytest.mark.parametrize(("options", "message"), [([], "pass the --profile"), (["--profile=kubernetes"], "quota")])
def test_forbidden_settings_of_a_simulator_require_a_profile(preview, fail_requests, options, message):
    fail_requests(403, "/apis/sim.kube32.io/v1alpha1/clocks/cluster")
    result = preview(*options)
    assert result.exit_code == 1
    assert message in result.stderr
