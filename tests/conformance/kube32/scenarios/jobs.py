"""The Job controller."""

from typing import Any

from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import JOBS, NODES, PODS, get_name, node, workload
from tests.conformance.kube32.scenario import scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.workloads import Workload


def create_job(server: Server, name: str = "task", *, policy: str = "Never", **spec: Any) -> Workload:
    return Workload(server, JOBS, workload("Job", name, {"restartPolicy": policy}, **spec))


@scenario()
def one_completion(server: Server) -> None:
    server.create(NODES, node())
    job = create_job(server)
    job.note("created")
    job.note_pod_metadata()
    job.report("ready")
    job.note("running")
    job.report("succeeded")
    job.note("complete")
    server.note("Events", server.list_events("task"))
    server.remove_pod(get_name(job.list_pods()[0]))
    job.note("its pod is deleted")


@scenario()
def parallelism(server: Server) -> None:
    server.create(NODES, node())
    job = create_job(server, completions=3, parallelism=2)
    job.note("created")
    job.report("succeeded")
    job.note("one completion remains")
    server.remove_pod(next(get_name(pod) for pod in job.list_pods() if pick(pod, "status.phase") == "Succeeded"))
    job.note("a succeeded pod is deleted")
    job.patch_spec(parallelism=1)
    job.note("parallelism is lowered")
    server.delete(job.path)
    job.note("the Job is deleted")
    create_job(server, "serial", completions=2).note("only completions")
    create_job(server, "queue", parallelism=3).note("only parallelism")
    create_job(server, "nothing", completions=0).note("no completions")
    create_job(server, "halted", parallelism=0).note("no parallelism")


@scenario()
def failures(server: Server) -> None:
    server.create(NODES, node())
    job = create_job(server, completions=2, parallelism=2, backoffLimit=1)
    for number in (1, 2):
        job.report("failed", count=1)
        job.note(f"failure {number} with a limit of 1")
    server.note("Events", server.list_events("task"))
    restarting = create_job(server, "restarting", policy="OnFailure", backoffLimit=0)
    restarting.report("restarting")
    restarting.note("a container restarts")
    server.delete(f"{PODS}/{get_name(restarting.list_pods()[0])}")
    restarting.note("a pod is deleted")


@scenario()
def default_backoff_limit(server: Server) -> None:
    server.create(NODES, node())
    job = create_job(server)
    for _ in range(6):
        job.report("failed")
    job.note("six failures")
    job.report("failed")
    job.note("seven failures")


@scenario()
def ignored_settings(server: Server) -> None:
    """Only release 0.2 honors these."""
    server.create(NODES, node())
    settings: dict[str, dict[str, Any]] = {
        "suspended": {"suspend": True},
        "deadline": {"activeDeadlineSeconds": 1},
        "expiring": {"ttlSecondsAfterFinished": 0},
        "indexed": {"completionMode": "Indexed", "completions": 2},
    }
    for name, spec in settings.items():
        job = create_job(server, name, **spec)
        job.note(name)
        job.report("succeeded")
        job.note(f"{name}, after a success")


@scenario(WITHOUT_RETRIES)
def restart_policy(server: Server) -> None:
    server.note("none", server.post(JOBS, workload("Job", "task")).code)
    for policy in ("Always", "Sometimes", "Never", "OnFailure"):
        server.note(policy, server.post(JOBS, workload("Job", policy.lower(), {"restartPolicy": policy})).code)
