"""The paths and objects of the kinds that release 0.2 adds."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import NAMESPACES, Amounts, manifest, workload

CLAIMS = f"{NAMESPACES}/default/persistentvolumeclaims"
LIMIT_RANGES = f"{NAMESPACES}/default/limitranges"
QUOTAS = f"{NAMESPACES}/default/resourcequotas"
SERVICE_ACCOUNTS = f"{NAMESPACES}/default/serviceaccounts"
REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"
REVISIONS = "/apis/apps/v1/namespaces/default/controllerrevisions"
STATEFUL_SETS = "/apis/apps/v1/namespaces/default/statefulsets"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles"
ROLE_BINDINGS = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"


def job(name: str, pod_spec: JsonObject | None = None, **spec: Any) -> JsonObject:
    return workload("Job", name, {"restartPolicy": "Never", **(pod_spec or {})}, **spec)


def cron_job(name: str, pod_spec: JsonObject | None = None, **spec: Any) -> JsonObject:
    spec = {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job(name, pod_spec)["spec"]}, **spec}
    return manifest("CronJob", name, apiVersion="batch/v1", spec=spec)


def stateful_set(name: str, pod_spec: JsonObject | None = None, **spec: Any) -> JsonObject:
    return workload("StatefulSet", name, pod_spec, **{"serviceName": name, **spec})


def autoscaler(name: str, **spec: Any) -> JsonObject:
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "maxReplicas": 3, **spec}
    return manifest("HorizontalPodAutoscaler", name, apiVersion="autoscaling/v2", spec=spec)


def budget(name: str, **spec: Any) -> JsonObject:
    spec = {"selector": {"matchLabels": {"app": name}}, **spec}
    return manifest("PodDisruptionBudget", name, apiVersion="policy/v1", spec=spec)


def claim(name: str, **spec: Any) -> JsonObject:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Ki"}}, **spec}
    return manifest("PersistentVolumeClaim", name, spec=spec)


def quota(name: str, hard: Amounts, **spec: Any) -> JsonObject:
    return manifest("ResourceQuota", name, spec={"hard": hard, **spec})


def limit_range(name: str, **limits: Amounts) -> JsonObject:
    return manifest("LimitRange", name, spec={"limits": [{"type": "Container", **limits}]})


def role_binding(name: str, role_kind: str = "Role", subject_kind: str = "ServiceAccount") -> JsonObject:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": role_kind, "name": name}
    subjects = [{"kind": subject_kind, "name": name}]
    return manifest("RoleBinding", name, apiVersion="rbac.authorization.k8s.io/v1", roleRef=role, subjects=subjects)
