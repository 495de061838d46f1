"""Workloads, from their creation to their end."""

from functools import partial

from benchmarks.growth.case import PROFILES, Profile, Run, case, check, send
from benchmarks.growth.objects import LABELS, build_object, build_pod, build_template, build_workload, count_nodes


def run_job(profile: Profile, run: Run) -> None:
    template = build_template("sleep 1", restartPolicy="Never")
    job = build_object("batch/v1", "Job", "app", spec={"completions": run.size, "parallelism": 5, "template": template})
    with run.cluster(profile=profile) as kube32, run.timed():
        kube32.apply(job)
        kube32.wait_for("job/app", "condition=Complete", timeout="24h")


def run_failing_job(script: str, spec: dict[str, object], condition: str, run: Run) -> None:
    template = build_template(f"sleep 1; {script}", restartPolicy="Never")
    spec = {"completions": run.size, "parallelism": 5, "template": template, **spec}
    with run.cluster(profile="kubernetes") as kube32, run.timed():
        kube32.apply(build_object("batch/v1", "Job", "app", spec=spec))
        kube32.wait_for("job/app", f"condition={condition}", timeout="240h")


def update_workload(profile: Profile, kind: str, run: Run) -> None:
    """Replace the pods one at a time."""
    spec: dict[str, object] = {"minReadySeconds": 1}
    if kind == "Deployment":
        spec |= {"replicas": run.size, "strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}}
    elif kind == "StatefulSet":
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        spec |= {"replicas": run.size, "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]}
    nodes = run.size if kind == "DaemonSet" else count_nodes(run.size)
    with run.cluster(profile=profile, nodes=f"linux={nodes}") as kube32:
        kube32.apply(build_workload(kind, build_template(memory="64Mi"), **spec))
        kube32.wait_for(f"{kind}/app", "rollout", timeout="24h")
        with run.timed():
            kube32.apply(build_workload(kind, build_template(image="app:2", memory="64Mi"), **spec))
            kube32.wait_for(f"{kind}/app", "rollout", timeout="24h")


def fail_to_pull(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes="linux=2") as kube32:
        kube32.set_behavior(image="app:1", pull_error="not found")
        kube32.apply(build_workload("Deployment", build_template(), replicas=5))
        with run.timed():
            kube32.advance(f"{run.size}h")


def queue_pods(profile: Profile, run: Run) -> None:
    """Run short pods, of which only a few fit at a time."""
    template = build_template("sleep 30", memory="6Gi", restartPolicy="Never")
    with run.cluster(profile=profile, nodes="linux=2") as kube32, run.timed():
        kube32.apply([build_pod(f"app-{number:04}", template) for number in range(run.size)])
        kube32.advance(15 * run.size)
        check(not kube32.list("pods", fields="status.phase!=Succeeded"), "the pods did not all succeed")


for _profile in PROFILES:
    case(f"job-{_profile}", 150, "completions")(partial(run_job, _profile))
    case(f"deployment-{_profile}", 40, "pods")(partial(update_workload, _profile, "Deployment"))
    case(f"daemonset-{_profile}", 30, "nodes")(partial(update_workload, _profile, "DaemonSet"))
    case(f"failed-pull-{_profile}", 12, "hours")(partial(fail_to_pull, _profile))
    case(f"queued-pods-{_profile}", 30, "pods")(partial(queue_pods, _profile))
case("job-retries", 40, "completions")(
    partial(run_failing_job, "case $(hostname) in *[b-l]) exit 1; esac", {"backoffLimit": 10_000}, "Complete")
)
case("job-failed-indexes", 40, "completions")(
    partial(
        run_failing_job,
        "exit $((JOB_COMPLETION_INDEX % 3 == 0))",
        {"completionMode": "Indexed", "backoffLimitPerIndex": 1},
        "Failed",
    )
)
case("statefulset", 40, "pods")(partial(update_workload, "kubernetes", "StatefulSet"))


@case("evict", 90, "pods")
def evict_under_a_budget(run: Run) -> None:
    budget = {"maxUnavailable": "100%", "selector": {"matchLabels": LABELS}}
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32:
        kube32.apply(build_workload("Deployment", build_template(), replicas=run.size))
        kube32.apply(build_object("policy/v1", "PodDisruptionBudget", "app", spec=budget))
        kube32.wait_for("deployment/app", "rollout")
        names = [pod["metadata"]["name"] for pod in kube32.list("pods")]
        with run.timed():
            for name in names[::2]:
                eviction = build_object("policy/v1", "Eviction", name)
                send(kube32, "POST", f"/api/v1/namespaces/default/pods/{name}/eviction", eviction)
                kube32.settle()
