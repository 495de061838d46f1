"""Smoke tests for the benchmarks."""

import json
import subprocess
import sys
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest

from benchmarks import compare, kube_apiserver, scale
from benchmarks.kube_apiserver import Sample
from benchmarks.kubelet_scripts import Fleet
from benchmarks.measurement import Bench, Measurement
from benchmarks.table import format_table
from tests.support.waiting import WORKLOAD_TIMEOUT, eventually

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.skipif(sys.platform != "linux", reason="reading another process's CPU clock requires Linux")
@pytest.mark.slow
def test_quick_benchmarks_print_a_table(tmp_path: Path) -> None:
    output = tmp_path / "measurements.json"
    command = [
        sys.executable,
        "-m",
        "benchmarks",
        "--quick",
        "--json",
        str(output),
        "--only",
        "delete",
        "watch-all",
        "kestrel-choose",
    ]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=WORKLOAD_TIMEOUT, check=False)
    assert process.returncode == 0, process.stderr
    results = {result["name"]: result for result in json.loads(output.read_bytes())}
    assert list(results) == [
        *("delete", "watch-all", "watch-all-1", "watch-rate"),
        *("choose-1000", "choose-5000"),
    ]
    assert all(results[name]["value"] > 0 and results[name]["baseline"] > 0 for name in ("delete", "watch-rate"))
    head, rule, *rows = process.stdout.splitlines()
    assert "measured" in head
    assert "ratio" in head
    assert len(rows) == len(results)
    assert {len(line) for line in (head, rule, *rows)} == {len(head)}


@pytest.mark.skipif(sys.platform != "linux", reason="reading another process's CPU clock requires Linux")
async def test_fleet_counts_a_node_that_was_briefly_not_ready_as_failed() -> None:
    reports = {"joining": ["False", "True"], "flapping": ["True", "False", "True"]}
    bench = Bench(quick=True)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(bench.close)
        server = await bench.processes.serve("--nodes", "0", "--clock", "virtual")
        session = aiohttp.ClientSession(f"http://127.0.0.1:{server.port}", raise_for_status=True)
        await stack.enter_async_context(session)
        fleet = await Fleet.start(bench, server, stack)
        for name, statuses in reports.items():
            fleet.size += 1
            await session.post("/api/v1/nodes", json={"metadata": {"name": name}})
            for status in statuses:
                report = {"status": {"conditions": [{"type": "Ready", "status": status}]}}
                await session.patch(f"/api/v1/nodes/{name}", json=report)

        async def count_failed_nodes() -> int:
            return (await fleet.observe(0)).failed_nodes

        await eventually(count_failed_nodes, "the watch delivers the reports")
        assert await count_failed_nodes() == 1


def test_comparison_includes_lists_only_with_a_recent_etcd() -> None:
    assert kube_apiserver.select_workloads("3.5.9") == kube_apiserver.OBJECT_WORKLOADS
    assert kube_apiserver.select_workloads("3.5.13") == kube_apiserver.LIST_WORKLOADS + kube_apiserver.OBJECT_WORKLOADS


@pytest.mark.slow
def test_comparison_reports_throughput_relative_to_kube_apiserver(tmp_path: Path) -> None:
    samples = {"kube-apiserver": Sample(1000, 2.0), "kube32": Sample(2500, 0.4), "kubernetes": Sample(3000, 0.3)}
    row = kube_apiserver.format_table({"Create": samples}).splitlines()[-1]
    assert row == "| Create | 1,000 | 2,500 (2.5x) | 3,000 (3.0x) | 2.00 / 0.40 / 0.30 |"
    kube_apiserver.draw_chart({"Create": samples}, tmp_path / "chart.svg")
    assert ">2.5x<" in (tmp_path / "chart.svg").read_text()
    assert kube_apiserver.GENERATED_SECTION.search(kube_apiserver.PAGE.read_text())


@pytest.mark.skipif(sys.platform != "linux", reason="reading another process's CPU clock requires Linux")
@pytest.mark.slow
async def test_scale_benchmark_starts_pods_and_draws_a_chart(tmp_path: Path) -> None:
    result = await scale.measure("kubernetes", ROOT, 2, 10, "--profile", "kubernetes")
    assert result.format_row().startswith("| kubernetes | 2 | 10 |")
    assert min(result.cpu, result.memory, result.slowest_get) > 0
    assert result.events > result.pods
    scale.draw_chart(tmp_path / "chart.svg", [result])
    assert ">kubernetes<" in (tmp_path / "chart.svg").read_text()


@pytest.mark.parametrize(
    ("baseline", "values", "higher_is_better", "change", "slower"),
    [
        (100, [104, 104, 300], False, "+4%", False),
        (100, [106, 106, 50], False, "+6%", True),
        (100, [80], True, "+25%", True),
        (100, [200], True, "-50%", False),
        (0, [0], False, "+0%", False),
    ],
)
def test_checkouts_are_compared_by_their_median_change_in_cost(
    baseline: float, values: list[float], higher_is_better: bool, change: str, slower: bool
) -> None:
    fields = {"unit": "x", "higher_is_better": higher_is_better}
    pairs = [compare.Pair({"value": baseline, **fields}, {"value": value, **fields}) for value in values]
    assert compare.is_slower(pairs) is slower
    assert compare.format_row("name", pairs).split()[4] == change


def test_measurements_with_the_same_name_are_matched_by_title() -> None:
    results = [{"name": "a", "title": "load"}, {"name": "a", "title": "save"}, {"name": "b", "title": "list"}]
    assert list(compare.index_results(results)) == ["load", "save", "b"]


def test_table_marks_met_and_missed_goals() -> None:
    missed = Measurement("a", "slow", 2.0, "ms", 1.0, baseline=0.5)
    met = Measurement("b", "many", 2.0, "/s", 1.0, higher_is_better=True, baseline=4.0)
    plain = Measurement("c", "no goal", 2.0, "ms")
    assert (missed.is_goal_met, met.is_goal_met, plain.is_goal_met) == (False, True, None)
    assert (missed.ratio, met.ratio, plain.ratio) == (4.0, 2.0, None)
    marks = [line.split("|")[4].strip() for line in format_table([missed, met, plain]).splitlines()[2:]]
    assert marks == ["MISSED", "met", ""]
