"""Tests for the Prometheus metrics at `/metrics`."""

import json
import re

import pytest
from prometheus_client.parser import text_string_to_metric_families

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.paths import parse
from kube32_sim.apimachinery.util.metrics import Histogram
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.metrics.collector import build_histograms
from kube32_sim.apiserver.metrics.requests import RequestMetrics
from kube32_sim.apiserver.registry import binding
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from tests.support import documents
from tests.support.crds import custom_object, definition
from tests.support.objects import pod, pod_spec
from tests.support.servers import CLONE
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, connected

PODS = "/api/v1/namespaces/default/pods"


class MetricsPage:
    """A parsed `/metrics` response."""

    def __init__(self, text: str) -> None:
        families = list(text_string_to_metric_families(text))
        assert len({item.name for item in families}) == len(families)
        self.kinds = {item.name: item.type for item in families}
        self.samples = [sample for item in families for sample in item.samples]
        keys = [(sample.name, *sorted(sample.labels.items())) for sample in self.samples]
        assert len(set(keys)) == len(keys), "a sample appears more than once"

    def sum(self, metric: str, **labels: str) -> float:
        return sum(item.value for item in self.samples if item.name == metric and labels.items() <= item.labels.items())


async def scrape(wire: RawConnection) -> MetricsPage:
    response = await wire("GET", "/metrics")
    assert response.status == 200
    assert response.header("content-type").startswith("text/plain; version=0.0.4")
    return MetricsPage(response.body.decode())


async def test_requests_are_counted_by_verb_resource_and_code(wire: RawConnection) -> None:
    await wire("POST", PODS, pod("one"))
    await wire("POST", PODS, pod("one"))
    await wire("GET", f"{PODS}/one")
    await wire("GET", f"{PODS}/two")
    await wire("GET", PODS)
    await wire.merge_patch(f"{PODS}/one/status", {"status": {"phase": "Running"}})
    page = await scrape(wire)
    labels = {"resource": "pods", "group": "", "version": "v1", "scope": "resource"}
    assert page.kinds["apiserver_request"] == "counter"
    assert page.sum("apiserver_request_total", verb="POST", resource="pods", code="201") == 1
    assert page.sum("apiserver_request_total", verb="POST", resource="pods", code="409") == 1
    assert page.sum("apiserver_request_total", verb="GET", code="200", **labels) == 1
    assert page.sum("apiserver_request_total", verb="GET", code="404", **labels) == 1
    assert page.sum("apiserver_request_total", verb="LIST", code="200", resource="pods", scope="namespace") == 1
    assert page.sum("apiserver_request_total", verb="PATCH", subresource="status", code="200") == 1


async def test_request_duration_histogram_covers_all_codes(wire: RawConnection) -> None:
    for name in ("one", "two", "one"):
        await wire("POST", PODS, pod(name))
    page = await scrape(wire)
    assert page.kinds["apiserver_request_duration_seconds"] == "histogram"
    labels = {"verb": "POST", "resource": "pods"}
    assert page.sum("apiserver_request_duration_seconds_count", **labels) == 3
    assert page.sum("apiserver_request_duration_seconds_bucket", le="+Inf", **labels) == 3
    assert page.sum("apiserver_request_duration_seconds_bucket", le="60", **labels) == 3
    assert page.sum("apiserver_request_duration_seconds_sum", **labels) > 0


async def test_unknown_paths_share_one_series(wire: RawConnection) -> None:
    for number in range(20):
        await wire("GET", f"/apis/none.example/v1/things{number}")
        await wire("GET", f"/nothing/{number}")
    page = await scrape(wire)
    unknown = [s for s in page.samples if s.name == "apiserver_request_total" and s.labels["code"] == "404"]
    assert [(item.value, item.labels["resource"], item.labels["verb"]) for item in unknown] == [(40, "", "GET")]


async def test_watches_and_watch_events_are_counted(bare: Engine, wire: RawConnection) -> None:
    async with connected(bare.port) as watcher:
        await watcher.send_request("GET", f"{PODS}?watch=true")
        await watcher.read_head()
        await wire("POST", PODS, pod("one"))
        await wire("POST", PODS, pod("two"))
        page = await scrape(wire)
        assert page.sum("apiserver_longrunning_requests", verb="WATCH") == 1
        assert page.sum("apiserver_watch_events_total", resource="pods", group="") == 2
        assert page.sum("apiserver_request_duration_seconds_count", verb="WATCH") == 0
    await eventually(lambda: bare.broadcaster.count_watchers() == 0, "the watch has ended")
    assert (await scrape(wire)).sum("apiserver_longrunning_requests", verb="WATCH") == 0
    assert (await scrape(wire)).sum("apiserver_request_duration_seconds_count", verb="WATCH") == 0


async def test_store_and_clock_metrics_are_reported(bare: Engine, wire: RawConnection) -> None:
    await wire("POST", PODS, pod("one"))
    page = await scrape(wire)
    assert page.sum("apiserver_storage_objects", resource="pods") == 1
    assert page.sum("kube32_sim_store_revision") == bare.store.revision
    assert page.sum("kube32_sim_store_up") == 1
    assert page.sum("kube32_sim_clock_seconds", mode="Ticking") > 1e9


async def test_standard_process_metrics_are_reported(wire: RawConnection) -> None:
    page = await scrape(wire)
    assert page.sum("process_cpu_seconds_total") > 0
    assert page.sum("process_resident_memory_bytes") > 1e7
    assert page.sum("process_open_fds") > 3
    assert page.sum("kubernetes_build_info") == 1


async def test_inflight_requests_are_reported_by_kind(wire: RawConnection, bare: Engine) -> None:
    inflight = bare._components.handler.inflight
    inflight.writes.free_seats -= 2
    page = await scrape(wire)
    assert page.sum("apiserver_current_inflight_requests", request_kind="mutating") == 2
    assert page.sum("apiserver_current_inflight_requests", request_kind="readOnly") == 0


async def test_scheduling_attempts_are_counted_on_create_and_retry(virtual_cluster: Engine) -> None:
    large = pod_spec(nodeSelector={"none": "such"})
    async with connected(virtual_cluster.port) as wire:
        await wire("POST", PODS, pod("fits"))
        await wire("POST", PODS, pod("waits", spec=large))
        page = await scrape(wire)
        attempts = "scheduler_schedule_attempts_total"
        assert page.sum(attempts, result="scheduled", profile="kube32") == 1
        assert page.sum(attempts, result="unschedulable") == 1
        assert page.sum("scheduler_pending_pods", queue="unschedulable") == 1
        await virtual_cluster.advance("5s")
        page = await scrape(wire)
        assert page.sum(attempts, result="unschedulable") > 1
        assert page.sum("scheduler_scheduling_attempt_duration_seconds_count", result="scheduled") == 1


async def test_rejected_binding_counts_as_scheduling_error(
    virtual_cluster: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reject(request: WriteRequest, pod: dict[str, object]) -> None:
        raise errors.conflict("", "pods/binding", request.name, "somebody else was quicker")

    async with connected(virtual_cluster.port) as wire:
        await wire("POST", PODS, pod("waits", spec=pod_spec(nodeSelector={"floor": "two"})))
        monkeypatch.setattr(binding, "_check_bindable", reject)
        node = virtual_cluster.store.list(("", "nodes"))[0].name
        await virtual_cluster.client.patch(NODES, "", node, {"metadata": {"labels": {"floor": "two"}}})
        await virtual_cluster.advance("5s")
        page = await scrape(wire)
        attempts = "scheduler_schedule_attempts_total"
        assert page.sum(attempts, result="scheduled") == 0
        assert page.sum(attempts, result="error") >= 1


async def test_controllers_report_passes_and_work_duration(virtual_cluster: Engine) -> None:
    async with connected(virtual_cluster.port) as wire:
        before = await scrape(wire)
        await virtual_cluster.advance("5s")
        page = await scrape(wire)
    for controller in ("node-lifecycle", "scheduler", "deployment"):
        assert page.sum("kube32_sim_loop_passes_total", name=controller) >= 1, controller
    keys = "workqueue_adds_total"
    assert page.sum(keys, name="node-lifecycle") > before.sum(keys, name="node-lifecycle")
    duration = "workqueue_work_duration_seconds_count"
    assert page.sum(duration, name="node-lifecycle") == page.sum(keys, name="node-lifecycle")


async def test_label_values_are_escaped(bare: Engine, wire: RawConnection) -> None:
    hostile = 'a"b\\c\nd'
    bare._components.api.metrics.scheduling.attempts[hostile] = 1
    assert (await scrape(wire)).sum("scheduler_schedule_attempts_total", result=hostile) == 1


async def test_families_without_samples_are_omitted(wire: RawConnection) -> None:
    page = await scrape(wire)
    assert "scheduler_pending_pods" not in page.kinds
    assert "scheduler_schedule_attempts" not in page.kinds
    assert "scheduler_scheduling_attempt_duration_seconds" not in page.kinds


async def test_clusters_in_one_process_have_separate_metrics(wire: RawConnection, virtual_cluster: Engine) -> None:
    await wire("POST", PODS, pod("one"))
    assert (await scrape(wire)).sum("apiserver_request_total", verb="POST") == 1
    async with connected(virtual_cluster.port) as other:
        assert (await scrape(other)).sum("apiserver_request_total", verb="POST") == 0


def test_histogram_buckets_are_cumulative_and_inclusive() -> None:
    histogram = Histogram((1.0, 2.0))
    for value in (0.5, 1.0, 1.5, 9.0):
        histogram.observe(value)
    samples = build_histograms("h", "H.", [({}, histogram)]).samples
    values = {sample.labels.get("le", sample.name): sample.value for sample in samples}
    assert values == {"1": 2, "2": 3, "+Inf": 4, "h_sum": 12.0, "h_count": 4}


@pytest.mark.parametrize("method", ["BREW", "X" * 5000, "G'T"])
def test_malformed_methods_are_labeled_other(method: str) -> None:
    metrics = RequestMetrics(build_builtin_table())
    metrics.record(None, method, 405, 0.1)
    ((labels, _),) = metrics.list_counts()
    assert labels["verb"] == ("BREW" if method == "BREW" else "other")


def test_long_running_requests_have_no_duration() -> None:
    metrics = RequestMetrics(build_builtin_table())
    metrics.record(parse("GET", f"{PODS}/one/log", {}), "GET", 200, 1000.0)
    assert metrics.list_durations() == []


def test_dashboard_queries_only_existing_metrics() -> None:
    path = CLONE / "docs/reference/grafana-dashboard.json"
    dashboard = json.loads(path.read_text(encoding="utf-8"))
    source = "".join(file.read_text(encoding="utf-8") for file in (CLONE / "kube32_sim/apiserver/metrics").glob("*.py"))
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())]
    assert len(expressions) > 10
    for expression in expressions:
        names = [word for word in _extract_identifiers(expression) if "_" in word and not word.startswith("__")]
        assert names, expression
        for name in names:
            plain = name.removesuffix("_bucket").removesuffix("_sum").removesuffix("_count")
            assert f'"{plain}"' in source, (expression, name)


def _extract_identifiers(expression: str) -> list[str]:
    functions = ("histogram_quantile", "label_replace")
    bare = re.sub(r"\[[^]]*\]|\{[^}]*\}|by \([^)]*\)", " ", expression)
    return [word for word in re.findall(r"[a-z_0-9]{4,}", bare) if word not in functions]


async def test_metrics_reference_lists_all_metrics(virtual_cluster: Engine) -> None:
    virtual_cluster._components.handler.rejections.counts[429] += 1
    async with connected(virtual_cluster.port) as wire:
        await wire("POST", PODS, pod("one"))
        text = (await wire("GET", "/metrics")).body.decode()
    rows = re.findall(r"^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)$", text, re.M)
    leader_row = (
        "leader_election_master_status",
        "Whether this replica is the elected leader (1) or not (0).",
        "gauge",
    )
    table = [[f"`{name}`", kind, description] for name, description, kind in sorted([*rows, leader_row])]
    documents.Page("docs/how-to/server.md").check_table(["Metric", "Type", "Description"], table)


def test_discovery_of_unknown_groups_does_not_add_series() -> None:
    metrics = RequestMetrics(build_builtin_table())
    for number in range(10):
        metrics.record(paths.parse("GET", f"/apis/group-{number}/v1", {}), "GET", 404, 0.0)
    assert len(metrics._series) == 1


async def test_deleted_crds_leave_no_series(virtual_cluster: Engine) -> None:
    crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    metrics = virtual_cluster._components.handler._request_metrics
    async with connected(virtual_cluster.port) as wire:
        for group in ("a.example.com", "b.example.com"):
            await wire("POST", crds, definition("lamps", "Lamp", group=group, scope="Cluster"))
            await wire("POST", f"/apis/{group}/v1/lamps", custom_object("hall", "Lamp", f"{group}/v1"))
            # The series must go even if nobody scrapes the server.
            assert [labels["group"] for labels, _ in metrics.list_counts() if labels["resource"] == "lamps"] == [group]
            await wire("DELETE", f"{crds}/lamps.{group}")
        assert b"lamps" not in (await wire("GET", "/metrics")).body
