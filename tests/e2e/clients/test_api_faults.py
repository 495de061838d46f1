"""Test that real clients retry, relist and converge when API faults are injected."""

import asyncio
import json
import queue
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kopf
import pytest
from kubernetes import client, config
from kubernetes.informer import ADDED, DELETED, SharedInformer

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from tests.support.faults import SCENARIO, rule, scenario
from tests.support.http import Http
from tests.support.kubectl import Kubectl
from tests.support.servers import Server, running_server
from tests.support.stores import check_consistency
from tests.support.waiting import WAIT_TIMEOUT, eventually

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a server without controllers or nodes."""
    with running_server(tmp_path_factory.mktemp("faulty"), "--controllers", "none", "--nodes", "0") as running:
        yield running


@pytest.fixture
def http(server: Server) -> Iterator[Http]:
    """Yield a client, and delete the scenario and all ConfigMaps afterward."""
    connection = server.http()
    yield connection
    connection.request("DELETE", SCENARIO)
    for item in connection.get("/api/v1/namespaces/default/configmaps")["items"]:
        connection("DELETE", f"/api/v1/namespaces/default/configmaps/{item['metadata']['name']}")
    connection.close()


def get_rule_hits(http: Http) -> dict[str, int]:
    return {counts["name"]: counts["hit"] for counts in http.get(SCENARIO)["status"]["rules"]}


@pytest.mark.parametrize("effect", [{"status": 429, "retryAfter": 1}, {"status": 503, "retryAfter": 1}])
def test_kubectl_retries_responses_with_retry_after(
    server: Server, http: Http, tmp_path: Path, effect: JsonObject
) -> None:
    http("PUT", SCENARIO, scenario(rule("busy", effect, {"resources": ["configmaps"]}, times=2)))
    kubectl = Kubectl(server.kubeconfig, tmp_path)
    assert kubectl("get", "configmaps", "-o", "name") == ""
    assert get_rule_hits(http) == {"busy": 2}


def test_kubectl_prints_injected_internal_error(server: Server, http: Http, tmp_path: Path) -> None:
    http("PUT", SCENARIO, scenario(rule("broken", {"status": 500}, {"resources": ["configmaps"]})))
    stderr = Kubectl(server.kubeconfig, tmp_path).fails("get", "configmaps")
    assert stderr == "Error from server (InternalError): Internal error occurred: etcdserver: leader changed\n"


def test_kubectl_manages_fault_scenario(server: Server, http: Http, tmp_path: Path) -> None:
    kubectl = Kubectl(server.kubeconfig, tmp_path)
    file = tmp_path / "faults.yaml"
    file.write_text(json.dumps(scenario(rule())))
    assert kubectl("apply", "-f", str(file)) == "faultscenario.sim.kube32.io/cluster created\n"
    assert kubectl("apply", "-f", str(file)) == "faultscenario.sim.kube32.io/cluster unchanged\n"
    file.write_text(file.read_text().replace("503", "504"))
    assert kubectl("apply", "-f", str(file)) == "faultscenario.sim.kube32.io/cluster configured\n"
    assert kubectl("get", "faultscenarios", "-o", "jsonpath={.items[0].spec.rules[0].effect.status}") == "504"
    assert "afterEvents" in kubectl("explain", "faultscenario.spec.rules.effect.watch")
    file.write_text(file.read_text().replace("effect", "effects"))
    assert 'unknown field "spec.rules[0].effects"' in kubectl.fails("replace", "-f", str(file))
    assert "deleted" in kubectl("delete", "faultscenario", "cluster")
    assert kubectl("get", "faultscenarios", "--ignore-not-found") == ""


@pytest.mark.parametrize("ending", ["Close", "Reset", "Expired"])
def test_informer_recovers_from_interrupted_watch(server: Server, http: Http, ending: str) -> None:
    # Also end watches by time: an informer that is stopped between two watches waits for the next one to end.
    cut = rule("cut", {"watch": {"afterEvents": 2, "after": "500ms", "ending": ending}}, {"verbs": ["watch"]})
    compacted = rule("compacted", {"status": 410}, {"verbs": ["watch"]}, every=2, times=2)
    http("PUT", SCENARIO, scenario(compacted, cut))
    with config.new_client_from_config(str(server.kubeconfig)) as api:
        core = client.CoreV1Api(api)
        informer = SharedInformer(core.list_namespaced_config_map, namespace="default")
        events: queue.SimpleQueue[tuple[str, str]] = queue.SimpleQueue()
        for kind in (ADDED, DELETED):
            informer.add_event_handler(kind, lambda obj, kind=kind: events.put((kind, obj.metadata.name)))
        informer.start()
        try:
            for number in range(6):
                name = f"map-{number}"
                core.create_namespaced_config_map("default", {"metadata": {"name": name}})
                while events.get(timeout=WAIT_TIMEOUT) != (ADDED, name):
                    pass
            core.delete_namespaced_config_map("map-0", "default")
            while events.get(timeout=WAIT_TIMEOUT) != (DELETED, "map-0"):
                pass
            assert sorted(item.metadata.name for item in informer.cache.list()) == [f"map-{n}" for n in range(1, 6)]
        finally:
            informer.stop()
    assert get_rule_hits(http)["cut"] > 1


async def test_kopf_operator_handles_all_objects_despite_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("USER", "operator")  # kopf fails under a user ID without a name.
    async with Engine(nodes=0, controllers="none") as cluster:
        kopf_match = {"userAgents": ["kopf/*"]}
        cluster.faults.set(
            scenario(
                rule("compacted", {"status": 410}, kopf_match, every=3),
                rule("cut", {"watch": {"afterEvents": 2}}, kopf_match),
                rule("busy", {"status": 429}, {**kopf_match, "verbs": ["patch"]}, every=4),
                rule("lost", {"status": 500, "when": "After"}, {**kopf_match, "verbs": ["patch"]}, probability=0.3),
                rule("reset", {"reset": True}, {**kopf_match, "verbs": ["list"]}, every=5),
                seed=3,
            )
        )
        handled: set[str] = set()
        registry, stop = kopf.OperatorRegistry(), asyncio.Event()

        @kopf.on.login(registry=registry)  # type: ignore[arg-type]
        def login(**_: Any) -> kopf.ConnectionInfo:
            return kopf.ConnectionInfo(server=cluster.access.server)

        @kopf.on.create("configmaps", registry=registry)  # type: ignore[arg-type]
        async def on_create(name: str, **_: Any) -> None:
            handled.add(name)

        settings = kopf.OperatorSettings()
        settings.networking.error_backoffs = [0.05] * 20
        settings.watching.reconnect_backoff = 0.05
        settings.posting.enabled = False
        operator = asyncio.create_task(
            kopf.operator(registry=registry, settings=settings, namespaces=["default"], standalone=True, stop_flag=stop)
        )
        names = {f"map-{number}" for number in range(12)}
        for name in names:
            await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": name}})
        annotation = "kopf.zalando.org/last-handled-configuration"

        def all_done() -> bool:
            stored = [cluster.store.get(("", "configmaps"), f"default/{name}") for name in names]
            return all(item and annotation in item.get_object()["metadata"].get("annotations", {}) for item in stored)

        await eventually(all_done, "every object is handled", 2 * WAIT_TIMEOUT)
        stop.set()
        await operator
        assert handled == names
        hit_counts = {
            counts["name"]: counts["hit"] for counts in next(iter(cluster.faults.list_objects()))["status"]["rules"]
        }
        assert all(hit_counts[name] for name in ("cut", "busy", "lost")), hit_counts
        check_consistency(cluster.store)
