"""Controllers other than those of a single workload."""

from benchmarks.growth.api import PODS
from benchmarks.growth.case import Profile, Run, case, case_in_each_profile, check, send
from benchmarks.growth.objects import (
    build_apps,
    build_config_maps,
    build_named_workload,
    build_object,
    build_pods,
    build_service,
    build_template,
    build_workload,
    count_nodes,
)
from kube32_sim.apimachinery.types import JsonObject


def build_cron_job(name: str) -> JsonObject:
    job = {"spec": {"template": build_template("true", restartPolicy="Never")}}
    return build_object("batch/v1", "CronJob", name, spec={"schedule": "*/5 * * * *", "jobTemplate": job})


@case_in_each_profile("apps", 30, "apps")
def start_and_delete_apps(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes=f"linux={count_nodes(2 * run.size)}") as kube32, run.timed():
        for obj in build_apps(run.size, replicas=2):
            kube32.apply(obj)
            kube32.settle()
        kube32.wait_for("deployments", "rollout")
        check(len(kube32.list("endpoints")) >= run.size, "Endpoints are missing")
        for number in range(run.size):
            kube32.delete(f"deployment/app-{number}")
            kube32.settle()
        kube32.wait_for("pods", "delete")


@case_in_each_profile("service-rollout", 30, "pods")
def roll_out_behind_a_service(profile: Profile, run: Run) -> None:
    spec = {"replicas": run.size, "minReadySeconds": 1}
    with run.cluster(profile=profile, nodes=f"linux={count_nodes(run.size)}") as kube32:
        kube32.apply([build_service(), build_workload("Deployment", build_template(memory="64Mi"), **spec)])
        kube32.wait_for("deployment/app", "rollout")
        kube32.get("endpoints/app")
        with run.timed():
            kube32.apply(build_workload("Deployment", build_template(image="app:2", memory="64Mi"), **spec))
            kube32.wait_for("deployment/app", "rollout", timeout="24h")


@case("namespaces", 30, "namespaces")
def fill_and_delete_namespaces(run: Run) -> None:
    names = [f"team-{number}" for number in range(run.size)]
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        for name in names:
            kube32.apply([build_object("v1", "Namespace", name), *build_apps(1)], namespace=name)
        for name in names:
            kube32.delete(f"namespace/{name}")
            kube32.wait_for(f"namespace/{name}", "delete")


@case("large-namespace", 50, "pods")
def delete_a_namespace_whose_pods_stop_in_turn(run: Run) -> None:
    templates = (build_template(terminationGracePeriodSeconds=1 + number) for number in range(run.size))
    pods = [
        build_object("v1", "Pod", f"app-{number}", spec=template["spec"]) for number, template in enumerate(templates)
    ]
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32:
        kube32.set_behavior(stop_after="forever")
        kube32.apply([build_object("v1", "Namespace", "team"), *pods, *build_config_maps(run.size)], namespace="team")
        kube32.wait_for("pods", "condition=Ready", namespace="team")
        with run.timed():
            kube32.delete("namespace/team")
            kube32.wait_for("namespace/team", "delete", timeout="24h")


@case("garbage", 200, "dependents")
def delete_an_owner_in_the_foreground(run: Run) -> None:
    with run.cluster(profile="kubernetes") as kube32:
        uid = kube32.create(build_object("v1", "Secret", "owner"))["metadata"]["uid"]
        owner = {"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": uid, "blockOwnerDeletion": True}
        maps = build_config_maps(run.size)
        for obj in maps:
            obj["metadata"] |= {"ownerReferences": [owner], "finalizers": ["example.com/cleanup"]}
        kube32.apply(maps)
        with run.timed():
            send(kube32, "DELETE", "/api/v1/namespaces/default/secrets/owner", {"propagationPolicy": "Foreground"})
            for obj in maps:
                kube32.settle()
                kube32.patch(f"configmap/{obj['metadata']['name']}", {"metadata": {"finalizers": None}})
            kube32.wait_for("secret/owner", "delete")


@case("quota", 50, "pods")
def create_and_delete_pods_under_a_quota(run: Run) -> None:
    quota = build_object("v1", "ResourceQuota", "quota", spec={"hard": {"pods": "100k", "requests.memory": "1Ti"}})
    pods = build_pods(run.size, build_template(memory="64Mi"))
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        kube32.apply(quota)
        for pod in pods:
            kube32.settle()
            kube32.create(pod)
        for pod in pods:
            kube32.delete(f"pod/{pod['metadata']['name']}", grace_period=0)
            kube32.settle()


@case_in_each_profile("service-pods", 40, "pods")
def add_pods_to_a_service_in_turn(profile: Profile, run: Run) -> None:
    with run.cluster(profile=profile, nodes=f"linux={count_nodes(run.size)}") as kube32, run.timed():
        kube32.apply(build_service())
        for pod in build_pods(run.size, build_template()):
            send(kube32, "POST", PODS, pod)
            kube32.settle()


@case("cronjobs", 10, "CronJobs")
def run_many_cron_jobs(run: Run) -> None:
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        kube32.apply([build_cron_job(f"app-{number}") for number in range(run.size)])
        kube32.advance("26m")


@case("cronjob-hours", 3, "hours")
def run_a_cron_job_for_long(run: Run) -> None:
    with run.cluster(profile="kubernetes") as kube32, run.timed():
        kube32.apply(build_cron_job("app"))
        kube32.advance(f"{run.size}h")


@case("claims", 30, "workloads")
def start_many_stateful_sets(run: Run) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec = {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]}
    with run.cluster(profile="kubernetes", nodes=count_nodes(run.size)) as kube32, run.timed():
        for number in range(run.size):
            kube32.apply(build_named_workload(f"app-{number}", build_template(), "StatefulSet", **spec))
            kube32.wait_for(f"statefulset/app-{number}", "rollout")


@case("waiting-clients", 20, "apps")
def start_clients_before_their_services(run: Run) -> None:
    scripts = (f"until nc -z app-{number} 80; do sleep 2; done" for number in range(run.size))
    templates = (build_template(script, image="busybox", restartPolicy="Never") for script in scripts)
    clients = [
        build_object("v1", "Pod", f"client-{number}", spec=template["spec"])
        for number, template in enumerate(templates)
    ]
    apps = build_apps(run.size)
    services, deployments = apps[::2], apps[1::2]
    with run.cluster(profile="kubernetes", nodes=count_nodes(2 * run.size)) as kube32, run.timed():
        kube32.apply([*services, *clients])
        kube32.advance("1h")
        for deployment in deployments:
            kube32.apply(deployment)
            kube32.advance(5)
        check(len(kube32.list("pods", fields="status.phase=Succeeded")) == run.size, "a client still waits")
