"""Run the benchmarks in sequence and print a table of the results."""

from __future__ import annotations

import argparse
import resource
import sys
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import uvloop

from benchmarks import (
    boards,
    clock,
    custom_resources,
    durability,
    etcd,
    fixtures,
    footprint,
    forks,
    kube_scheduler,
    lists,
    metrics,
    overload,
    previews,
    profiles,
    rbac,
    replicas,
    requests,
    scheduling,
    snapshots,
    stalls,
    ui,
    watches,
)
from benchmarks.kestrel import KESTREL
from benchmarks.measurement import Bench, Measurement
from benchmarks.table import format_value, table, to_json

Benchmark = Callable[[Bench], Awaitable[list[Measurement]]]
BENCHMARKS: dict[str, Benchmark] = {
    "start": footprint.start,
    "memory": footprint.memory,
    "pod-memory": footprint.pod_memory,
    "create-latency": requests.create_latency,
    "list": lists.lists,
    "apply": requests.apply,
    "delete": requests.delete,
    "custom-served": custom_resources.first_object,
    "create-custom": custom_resources.create_custom,
    "definitions": custom_resources.many_definitions,
    "watch-all": watches.watch_all,
    "watch-node": watches.watch_node,
    "schedule-100": scheduling.schedule(100),
    "schedule-1000": scheduling.schedule(1000),
    "schedule-5000": scheduling.schedule(5000),
    "schedule-kestrel": scheduling.schedule(100, "kestrel"),
    "schedule-kubernetes": kube_scheduler.compare,
    "deployment": scheduling.deployment,
    "boards": boards.boards,
    "day": clock.day,
    "failure": clock.failure,
    "snapshot": snapshots.snapshots,
    "metrics": metrics.metrics,
    "fixture": fixtures.fixtures,
    "profiles": profiles.compare_profiles,
    "forks": forks.forks,
    "rbac": rbac.decisions,
    "preview-api": previews.previews,
    "durable": durability.durable,
    "durable-start": durability.durable_start,
    "stalls": stalls.stalls,
    "overload": overload.overload,
    "etcd-writes": etcd.writes,
    "etcd-lag": etcd.lag,
    "etcd-reads": etcd.reads,
    "replicas-read": replicas.reads,
    "replicas-lag": replicas.lag,
    "replicas-boards": replicas.boards,
    "replicas-takeover": replicas.takeover,
    "ui": ui.page,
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
    bench = Bench(quick)
    results, failed = [], []
    try:
        for name in names:
            try:
                measured = await BENCHMARKS[name](bench)
            except (OSError, RuntimeError, TimeoutError) as error:
                failed.append(f"{name}: {error or type(error).__name__}")
                print(failed[-1], file=sys.stderr, flush=True)
                continue
            for result in measured:
                print(
                    f"{result.title}: {format_value(result.value, result.unit)}  {result.note}",
                    file=sys.stderr,
                    flush=True,
                )
            results += measured
    finally:
        await bench.close()
    return results, failed


def main(arguments: Sequence[str] | None = None) -> None:
    parsed = build_parser().parse_args(arguments)
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    results, failed = uvloop.run(run(parsed.only or list(BENCHMARKS), parsed.quick))
    print(table(results))
    if parsed.json is not None:
        parsed.json.write_bytes(to_json(results))
    if failed:
        sys.exit("failed benchmarks: " + "; ".join(failed))


if __name__ == "__main__":
    main()
