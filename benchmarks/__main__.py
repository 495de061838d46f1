"""Run the benchmarks in sequence and print a table of the results."""

import argparse
import resource
import sys
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import uvloop

from benchmarks import (
    boards,
    bystander,
    clock,
    custom_resources,
    durability,
    etcd,
    firmware,
    fixtures,
    footprint,
    kube_scheduler,
    kubelet_scripts,
    lists,
    metrics,
    ordinary_tests,
    overload,
    pod_starts,
    port_forward,
    previews,
    profiles,
    rbac,
    reactions,
    repeated_work,
    replicas,
    requests,
    scheduling,
    scripts,
    shared_clock,
    snapshots,
    stalls,
    templates,
    ui,
    watches,
)
from benchmarks.kestrel import KESTREL
from benchmarks.measurement import Bench, Measurement
from benchmarks.table import format_table, format_value, to_json

Benchmark = Callable[[Bench], Awaitable[list[Measurement]]]
BENCHMARKS: dict[str, Benchmark] = {
    "start": footprint.measure_startup,
    "memory": footprint.measure_idle_memory,
    "pod-memory": footprint.measure_pod_memory,
    "create-latency": requests.measure_create_latency,
    "list": lists.measure_lists,
    "apply": requests.measure_apply,
    "delete": requests.measure_delete,
    "custom-served": custom_resources.measure_first_object,
    "create-custom": custom_resources.measure_custom_creates,
    "definitions": custom_resources.measure_many_crds,
    "port-forward": port_forward.measure_port_forward,
    "watch-all": watches.measure_unfiltered_watches,
    "watch-node": watches.measure_per_node_watches,
    "schedule-100": scheduling.build_scheduling_benchmark(100),
    "schedule-1000": scheduling.build_scheduling_benchmark(1000),
    "schedule-5000": scheduling.build_scheduling_benchmark(5000),
    "schedule-kestrel": scheduling.build_scheduling_benchmark(100, "kestrel"),
    "schedule-kubernetes": kube_scheduler.compare,
    "deployment": scheduling.measure_deployment,
    "start-pods": pod_starts.measure_pod_starts,
    "boards": boards.measure_boards,
    "kubelet-requests": kubelet_scripts.measure_steady_requests,
    "kubelet-scripts": kubelet_scripts.measure_fleets,
    "month": clock.measure_idle_month,
    "month-blocked": clock.measure_blocked_months,
    "failure": clock.measure_node_failure,
    "default-clock": clock.measure_default_clock,
    "reactions": reactions.measure_reactions,
    "ordinary-tests": ordinary_tests.measure_ordinary_tests,
    "shared-clock": shared_clock.measure_shared_clock,
    "scripts": scripts.measure_scripts,
    "snapshot": snapshots.measure_snapshots,
    "metrics": metrics.measure_metrics_endpoint,
    "template": templates.measure_template,
    "fixture": fixtures.measure_fixture_overhead,
    "isolation": fixtures.measure_isolation_overhead,
    "bystander": bystander.measure_bystander,
    "later-tests": fixtures.measure_later_tests,
    "repeated-crds": repeated_work.measure_repeated_crds,
    "waiting-victims": repeated_work.measure_waiting_victims,
    "profiles": profiles.compare_profiles,
    "firmware": firmware.compare_firmware,
    "rbac": rbac.measure_decisions,
    "preview-api": previews.measure_previews,
    "preview-purchases": previews.measure_purchases,
    "preview-questions": previews.measure_questions,
    "durable": durability.measure_durable_writes,
    "durable-start": durability.measure_durable_startup,
    "stalls": stalls.measure_stalls,
    "overload": overload.measure_overload,
    "etcd-writes": etcd.measure_writes,
    "etcd-lag": etcd.measure_lag,
    "etcd-reads": etcd.measure_reads,
    "replicas-read": replicas.measure_reads,
    "replicas-lag": replicas.measure_watch_lag,
    "replicas-boards": replicas.measure_idle_boards,
    "replicas-takeover": replicas.measure_takeover,
    "ui": ui.measure_ui,
    "ui-cpu": ui.measure_cpu,
    **KESTREL,
}


def build_parser() -> argparse.ArgumentParser:
    result = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    result.add_argument("--only", nargs="+", metavar="NAME", choices=list(BENCHMARKS), help=", ".join(BENCHMARKS))
    result.add_argument("--quick", action="store_true", help="Run reduced workloads as a smoke test.")
    result.add_argument("--json", type=Path, metavar="FILE", help="Also write the results to this file as JSON.")
    return result


async def run(names: Sequence[str], quick: bool) -> tuple[list[Measurement], list[str]]:
    """Run the named benchmarks and return their measurements and error messages."""
    results: list[Measurement] = []
    failed = []

    def add_result(result: Measurement) -> None:
        if result not in results:
            results.append(result)
            print(
                f"{result.title}: {format_value(result.value, result.unit)}  {result.note}", file=sys.stderr, flush=True
            )

    bench = Bench(quick, add_result)
    try:
        for name in names:
            try:
                measured = await BENCHMARKS[name](bench)
            except (OSError, RuntimeError, TimeoutError) as error:
                failed.append(f"{name}: {error or type(error).__name__}")
                print(failed[-1], file=sys.stderr, flush=True)
                continue
            for result in measured:
                add_result(result)
    finally:
        await bench.close()
    return results, failed


def main(arguments: Sequence[str] | None = None) -> None:
    parsed = build_parser().parse_args(arguments)
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    results, failed = uvloop.run(run(parsed.only or list(BENCHMARKS), parsed.quick))
    print(format_table(results))
    if parsed.json is not None:
        parsed.json.write_bytes(to_json(results))
    if failed:
        sys.exit("failed benchmarks: " + "; ".join(failed))


if __name__ == "__main__":
    main()
