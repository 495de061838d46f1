"""The commands that read a cluster or files."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import yaml

from benchmarks.growth.case import Run, case
from benchmarks.growth.objects import build_apps, build_template, build_workload
from kube32_sim.testing import Kube32

ANSWERS = (0, 1)  # the exit codes for yes and no
QUESTIONS = {
    "drain": ("--drain", "kubernetes.io/os=linux,pool=old"),
    "survive-only": ("--survive", "node"),
    "nodes-needed": ("--nodes-needed",),
}


@contextmanager
def run_apps(run: Run) -> Iterator[Kube32]:
    """Run a cluster with one app for each node."""
    with run.cluster(profile="kubernetes", nodes=run.size) as kube32:
        kube32.apply(build_apps(run.size, replicas=3))
        kube32.wait_for("deployments", "rollout")
        yield kube32


@case("snapshot", 30, "apps")
def save_and_load_a_snapshot(run: Run) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = f"{folder}/cluster.yaml"
        with run_apps(run) as kube32:
            run.command("snapshot", "save", path, "--kubeconfig", kube32.kubeconfig)
        with run.cluster(profile="kubernetes", nodes=0) as kube32:
            run.command("snapshot", "load", path, "--on-conflict", "replace", "--kubeconfig", kube32.kubeconfig)
            with run.timed():
                kube32.advance("1m")


@case("why", 30, "nodes")
def explain_a_deployment_that_does_not_fit(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=run.size) as kube32:
        kube32.apply(build_workload("Deployment", build_template(memory="6Gi"), replicas=4 * run.size))
        kube32.advance("1m")
        run.command("why", "deployment/app", "--kubeconfig", kube32.kubeconfig, exit_codes=ANSWERS)


@case("preview-apply", 20, "apps")
def preview_many_apps(run: Run) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "apps.yaml")
        path.write_text(yaml.safe_dump_all(build_apps(run.size, replicas=3)))
        run.command("preview", "-f", str(path), "--profile", "kubernetes", "--nodes", str(run.size))


def ask_about_a_cluster(question: tuple[str, ...], run: Run) -> None:
    with run_apps(run) as kube32:
        for node in kube32.list("nodes")[::5]:
            kube32.patch(f"node/{node['metadata']['name']}", {"metadata": {"labels": {"pool": "old"}}})
        if "--nodes-needed" in question:
            kube32.apply(build_workload("Deployment", build_template(memory="6Gi"), replicas=3 * run.size))
            kube32.advance("1m")
        run.command("preview", *question, "--kubeconfig", kube32.kubeconfig, exit_codes=ANSWERS)


for _name, _question in QUESTIONS.items():
    case(f"preview-{_name}", 10, "nodes")(partial(ask_about_a_cluster, _question))
