"""Kestrel and previews."""

import tempfile
from pathlib import Path

import orjson

from benchmarks.growth.case import Run, case, check
from benchmarks.growth.objects import build_template, build_workload
from kube32_sim import kestrel


@case("kestrel-retry", 200, "nodes")
def retry_pending_after_each_deletion(run: Run) -> None:
    """Preempt half of the pods on full nodes. Then delete one pod for each node, and retry the victims each time."""
    nodes = range(run.size)
    small = {"requests": {"cpu": 100, "mem": 100}}
    urgent = {"requests": {"cpu": 500, "mem": 500}, "priority": 10}
    operations = [
        *(["add_node", f"n{node}", {"cpu": 1000, "mem": 1000, "zone": f"z{node % 3}"}] for node in nodes),
        *(["submit", f"small-{pod}", small] for pod in range(10 * run.size)),
        *(["submit", f"urgent-{node}", urgent] for node in nodes),
    ]
    for node in nodes:
        operations += [["delete_pod", f"urgent-{node}"], ["retry_pending"]]
    with run.timed():
        results = kestrel.run(operations)
    check(results[-1], "no victim was placed")


@case("kestrel-retry-mixed", 200, "nodes")
def retry_pods_of_many_sizes(run: Run) -> None:
    nodes = {"prefix": "n", "count": run.size, "cpu": 4000, "mem": 8192, "zones": 3}
    pods = {"prefix": "p", "count": 10 * run.size, "cpu": 1200, "mem": 2048, "seed": 1, "priorities": [0, 10, 100]}
    operations: list[list[object]] = [["bulk_nodes", nodes], ["bulk_submit", pods | {"groups": run.size}]]
    for number in range(run.size):
        operations += [["delete_pod", f"p-{number}"], ["retry_pending"]]
    with run.timed():
        results = kestrel.run(operations)
    check(any(results[3::2]), "no victim was placed")


@case("preview-survive", 15, "nodes")
def count_replicas_that_survive_a_node(run: Run) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "app.json")
        path.write_bytes(orjson.dumps(build_workload("Deployment", build_template(memory="2Gi"))))
        options = ("--profile", "kubernetes", "--nodes", str(run.size), "--how-many", "--survive", "node")
        run.command("preview", "-f", str(path), *options)
