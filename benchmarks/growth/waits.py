"""The Python API's waits and its log of requests."""

from contextlib import suppress

from benchmarks.growth.case import Run, case, check, send
from benchmarks.growth.objects import build_pod, build_template, build_workload, count_nodes


@case("wait-delete", 30, "pods")
def wait_for_deleted_pods(run: Run) -> None:
    with run.cluster(nodes=2 + run.size // 4, board="generic") as kube32:
        kube32.apply(build_workload("Deployment", build_template(memory="8Ki"), replicas=run.size))
        kube32.wait_for("deployment/app", "rollout")
        kube32.delete("deployment/app")
        with run.timed():
            kube32.wait_for("pods", "delete")


@case("wait-crashing", 20, "pods")
def time_out_on_crashing_pods(run: Run) -> None:
    with run.cluster(nodes=2 + run.size // 4, board="generic") as kube32:
        kube32.set_behavior(image="app:1", exit_code=1, duration="5s")
        kube32.apply(build_workload("Deployment", build_template(memory="8Ki"), replicas=run.size))
        with run.timed(), suppress(TimeoutError):
            kube32.wait_for("pods", "jsonpath={.status.phase}=Succeeded")
            check(False, "the wait did not time out")


@case("wait-finishing", 20, "pods")
def wait_for_pods_that_finish_in_turn(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32:
        templates = (build_template(f"sleep {10 + number}", restartPolicy="Never") for number in range(run.size))
        kube32.apply([build_pod(f"app-{number:04}", template) for number, template in enumerate(templates)])
        with run.timed():
            kube32.wait_for("pods", lambda pod: pod["status"]["phase"] == "Succeeded", timeout="1h")


@case("requests", 100, "pods")
def look_up_the_requests_for_each_pod(run: Run) -> None:
    names = [f"app-{number}" for number in range(run.size)]
    with run.cluster(nodes=0) as kube32:
        for name in names:
            send(kube32, "POST", "/api/v1/namespaces/default/pods", build_pod(name, build_template()))
        with run.timed():
            check(all(kube32.requests("create", f"pod/{name}") for name in names), "a request is missing")
