"""Scenarios for namespaces, garbage collection, quotas, disruption budgets, roles, nodes and autoscalers."""

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apis.core.node_state import PROVIDER
from kube32_sim.apis.sim.annotations import CPU_USAGE
from kube32_sim.client import Resource
from tests.conformance.controllers.lockstep import Lockstep, Side, scenario
from tests.support.objects import (
    claim_manifest,
    container,
    deployment,
    job,
    manifest,
    pod,
    pod_template,
    replica_set,
    service,
    workload,
)

WEB = {"app": "web"}
HPA = "HorizontalPodAutoscaler"
POD_METRICS = Resource("metrics.k8s.io", "v1beta1", "pods")


def named(name: str, **spec):
    return {"metadata": {"name": name}, "spec": spec}


def dependent(name: str, *owners: str, **metadata):
    """Return a function that builds an object owned by the named ConfigMaps."""

    def build(side: Side):
        reference = {"apiVersion": "v1", "kind": "ConfigMap", "blockOwnerDeletion": True}
        references = [
            {**reference, "name": owner, "uid": side.find("ConfigMap", owner)[0]["metadata"]["uid"]} for owner in owners
        ]
        return {"metadata": {"name": name, "ownerReferences": references, **metadata}}

    return build


@scenario
async def namespace_contents_and_deletion(both: Lockstep) -> None:
    await both.patch("ConfigMap", "kube-root-ca.crt", data={"extra": "x"})
    metadata = {"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}}
    await both.create("Secret", {"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    await both.delete("ServiceAccount", "default")
    await both.create("ConfigMap", dependent("held", finalizers=["example.com/hold"]))
    await both.delete("Namespace", "$NS", wait=10)
    await both.patch("ConfigMap", "held", wait=10, metadata={"finalizers": None})


@scenario
async def namespace_deletes_pods_first(both: Lockstep) -> None:
    await both.create("Pod", pod("held", finalizers=["example.com/hold"]))
    await both.run_pods()
    await both.exit_pod(0)
    await both.delete("Namespace", "$NS", wait=10)
    await both.patch("Pod", "held", metadata={"finalizers": None})


@scenario
async def namespace_reports_stuck_pod(both: Lockstep) -> None:
    await both.create("Pod", pod("stuck", spec={"terminationGracePeriodSeconds": 2}))
    await both.run_pods()
    await both.delete("Namespace", "$NS", wait=10)


@scenario
async def namespace_lists_remaining_types(both: Lockstep) -> None:
    for kind in ("ServiceAccount", "Secret", "ConfigMap"):
        await both.create(kind, dependent("held", finalizers=["example.com/hold"]))
    await both.delete("Namespace", "$NS", wait=10)


@scenario
async def garbage_collection(both: Lockstep) -> None:
    await both.create(
        "ConfigMap", dependent("a"), dependent("b"), dependent("shared", "a", "b"), dependent("child", "a")
    )
    await both.create(
        "ConfigMap", dependent("held", "child", finalizers=["example.com/hold"]), dependent("leaf", "shared")
    )
    await both.delete("ConfigMap", "a", propagationPolicy="Foreground")
    await both.patch("ConfigMap", "held", metadata={"finalizers": None})
    await both.delete("ConfigMap", "b", propagationPolicy="Orphan")
    await both.create("ClusterRole", dependent("$NS-invalid", "shared"))
    await both.delete("ConfigMap", "shared")


@scenario
async def quota_usage(both: Lockstep) -> None:
    hard = dict.fromkeys(
        ("pods", "count/pods", "requests.cpu", "configmaps", "services", "count/replicasets.apps"), "2"
    )
    await both.create("ResourceQuota", named("all", hard=hard | {"requests.storage": "5Gi"}))
    await both.create("ResourceQuota", named("scoped", hard={"pods": "1"}, scopes=["Terminating"]))
    await both.create("Pod", pod("p", requests={"cpu": "1500m"}, spec={"activeDeadlineSeconds": 999}))
    await both.create("PersistentVolumeClaim", claim_manifest("c"))
    await both.create("Service", service("s", None))
    await both.create("ReplicaSet", replica_set("web"))
    await both.run_pods()
    await both.exit_pod(0)
    await both.delete("Pod", "p")
    await both.patch("ResourceQuota", "all", spec={"hard": {"services": None, "secrets": "1", "count/events": "99"}})


@scenario
async def quota_releases_stuck_pod(both: Lockstep) -> None:
    await both.create("ResourceQuota", named("all", hard={"pods": "1", "count/pods": "2"}))
    await both.create("Pod", pod("p", spec={"nodeName": "$NS-a"}))
    await both.patch("Pod", "p", metadata={"finalizers": ["example.com/hold"]})
    await both.delete("Pod", "p", gracePeriodSeconds=0)


@scenario
async def quota_during_resize(both: Lockstep) -> None:
    def resources(cpu: str):
        return {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}

    async def report(cpu: str, **status) -> None:
        reported = {"name": "c", "resources": resources(cpu), "allocatedResources": {"cpu": cpu}}
        await both.patch("Pod", "p", status={"containerStatuses": [reported], **status})

    await both.create("ResourceQuota", named("all", hard={"requests.cpu": "9", "limits.cpu": "9"}))
    await both.create("Pod", pod("p", spec={"containers": [container(resources=resources("2"))]}))
    await report("2")
    await both.resize("p", resources("1"))
    await report("1")
    await both.resize("p", resources("5"))
    await report("3", conditions=[{"type": "PodResizePending", "status": "True", "reason": "Infeasible"}])


@scenario
async def disruption_warnings(both: Lockstep) -> None:
    def long_ago(side: Side) -> str:
        return format_rfc3339(side.now() - 300)

    await both.create("PodDisruptionBudget", named("web", selector={"matchLabels": WEB}, minAvailable=1))
    await both.create("Pod", pod("p", labels=WEB))
    await both.patch("PodDisruptionBudget", "web", status=lambda side: {"disruptedPods": {"p": long_ago(side)}})
    target = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}
    await both.patch("Pod", "p", status=lambda side: {"conditions": [target | {"lastTransitionTime": long_ago(side)}]})
    await both.create("PodDisruptionBudget", named("other", selector={"matchLabels": WEB}, minAvailable=1))
    await both.patch("Pod", "p", metadata={"labels": {"a": "b"}})


@scenario
async def disruption_budget(both: Lockstep) -> None:
    await both.create("PodDisruptionBudget", named("web", selector={"matchLabels": WEB}, minAvailable=1))
    await both.create("Deployment", deployment("web", 3))
    await both.run_pods()
    await both.patch("PodDisruptionBudget", "web", spec={"minAvailable": "50%"})
    await both.evict("*")
    await both.patch("PodDisruptionBudget", "web", spec={"minAvailable": None, "maxUnavailable": 2})
    await both.create("Pod", pod("unmanaged", labels=WEB))
    await both.create("Job", job("work", pod_template("web", restartPolicy="Never")))


@scenario
async def cluster_role_aggregation(both: Lockstep) -> None:
    rule = {"clusterRoleSelectors": [{"matchLabels": {"part-of": "$NS"}}]}
    await both.create("ClusterRole", {"metadata": {"name": "$NS-all"}, "aggregationRule": rule})
    for name in ("secrets", "pods"):
        rules = [{"apiGroups": [""], "resources": [resource], "verbs": ["get"]} for resource in (name, "nodes")]
        await both.create(
            "ClusterRole", {"metadata": {"name": f"$NS-{name}", "labels": {"part-of": "$NS"}}, "rules": rules}
        )
    await both.delete("ClusterRole", "$NS-pods")
    await both.delete("ClusterRole", "$NS-secrets")


@scenario
async def node_conditions(both: Lockstep) -> None:
    await both.add_node("b")
    await both.create("Pod", pod("p"))
    await both.run_pods()
    for ready, problem in (
        ("True", "MemoryPressure"),
        ("False", "DiskPressure"),
        ("Unknown", "PIDPressure"),
        ("True", "NetworkUnavailable"),
    ):
        conditions = [{"type": "Ready", "status": ready}, {"type": problem, "status": "True"}]
        await both.patch("Node", "$NS-a", wait=1, status={"conditions": conditions})
    await both.create("Node", manifest("Node", "$NS-silent"), wait=61)
    await both.delete("Node", "$NS-b", wait=1)


@scenario
async def taint_eviction(both: Lockstep) -> None:
    taint = {"key": "k", "effect": "NoExecute"}
    for name, fields in {
        "never": {"value": "x"},
        "briefly": {"tolerationSeconds": 1},
        "long": {"tolerationSeconds": 999},
        "always": {},
    }.items():
        await both.create("Pod", pod(name, spec={"tolerations": [taint | fields]}))
    await both.run_pods()
    await both.patch("Node", "$NS-a", wait=2, spec={"taints": [taint]})
    await both.patch("Node", "$NS-a", spec={"taints": None})


@scenario
async def taint_eviction_is_canceled(both: Lockstep) -> None:
    toleration = {"key": "k", "effect": "NoExecute", "tolerationSeconds": 999}
    await both.create("Pod", pod("p", spec={"tolerations": [toleration]}))
    await both.run_pods()
    await both.patch("Node", "$NS-a", spec={"taints": [{"key": "k", "effect": "NoExecute"}]})
    await both.delete("Pod", "p")
    await both.run_pods()


def autoscaler(**spec):
    return named("web", scaleTargetRef={"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web"}, **spec)


@scenario
async def autoscaler_without_metrics(both: Lockstep) -> None:
    await both.create(HPA, autoscaler(minReplicas=2, maxReplicas=3), wait=30)
    await both.create("ReplicaSet", replica_set("web", 0), wait=30)
    for replicas in (1, 4):
        await both.patch("ReplicaSet", "web", wait=30, spec={"replicas": replicas})
    await both.patch(HPA, "web", wait=30, spec={"scaleTargetRef": {"kind": "Unknown"}})
    await both.delete(HPA, "web")


@scenario
async def autoscaler_with_metrics(both: Lockstep) -> None:
    await both.patch("Node", "$NS-a", spec={"providerID": f"{PROVIDER}linux"})
    template = pod_template("web", containers=[container(resources={"requests": {"cpu": "100m"}})])
    template["metadata"]["annotations"] = {CPU_USAGE: "150m"}
    await both.create("ReplicaSet", workload("web", replicas=2, template=template))
    await both.run_pods()
    for obj in both.real.find("Pod", "*") if both.real else ():
        sample = {
            "timestamp": format_rfc3339(both.real.now()),
            "window": "15s",
            "containers": [{"name": "c", "usage": {"cpu": "150m"}}],
        }
        header = {
            "apiVersion": "metrics.k8s.io/v1beta1",
            "kind": "PodMetrics",
            "metadata": {"name": get_name(obj), "labels": WEB},
        }
        await both.real.client.create(POD_METRICS, both.namespace, header | sample)
    await both.create(HPA, autoscaler(maxReplicas=3), wait=30)
    await both.patch(HPA, "web", wait=30, spec={"maxReplicas": 9})
    source = {"name": "cpu", "container": "c", "target": {"type": "AverageValue", "averageValue": "200m"}}
    await both.patch(
        HPA, "web", wait=30, spec={"metrics": [{"type": "ContainerResource", "containerResource": source}]}
    )
    await both.patch(HPA, "web", wait=30, spec={"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}})


@scenario
async def garbage_collection_of_misnamed_owner(both: Lockstep) -> None:
    def misname(**fields):
        def build(side: Side):
            obj = dependent("child", "owner")(side)
            obj["metadata"]["ownerReferences"][0] |= fields
            return obj

        return build

    await both.create("ConfigMap", dependent("owner"))
    await both.create("Secret", misname(kind="Secret"), misname(name="other"))


@scenario
async def workload_status_in_terminating_namespace(both: Lockstep) -> None:
    await both.create("Deployment", deployment("web"))
    await both.create("StatefulSet", workload("db"))
    await both.run_pods()
    await both.delete("Namespace", "$NS", wait=10)


@scenario
async def deleted_token_leaves_its_account(both: Lockstep) -> None:
    await both.patch("ServiceAccount", "default", secrets=[{"name": "token"}, {"name": "other"}])
    metadata = {"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}}
    await both.create("Secret", {"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    await both.delete("Secret", "token")


@scenario
async def node_beta_labels(both: Lockstep) -> None:
    await both.patch("Node", "$NS-a", metadata={"labels": {"kubernetes.io/os": "linux", "kubernetes.io/arch": "arm64"}})


@scenario
async def endpoint_without_node(both: Lockstep) -> None:
    await both.create("Service", service("web", WEB))
    await both.create("Pod", pod("p", labels=WEB, spec={"nodeName": "$NS-missing"}))
    await both.run_pods()


@scenario
async def cron_job_that_is_never_due(both: Lockstep) -> None:
    template = {"spec": {"template": pod_template("work", restartPolicy="Never")}}
    await both.create("CronJob", named("manual", schedule="0 0 31 2 *", jobTemplate=template))


@scenario
async def autoscaler_with_rejected_scale(both: Lockstep) -> None:
    await both.create("ReplicaSet", replica_set("web", 2))
    await both.deny("UPDATE", "replicasets/scale")
    await both.create(HPA, autoscaler(maxReplicas=1), wait=30)
