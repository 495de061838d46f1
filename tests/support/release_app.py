"""An application for two boards that uses what firmware 0.2 adds: probes, claims, budgets, quotas and autoscalers."""

from tests.support import objects

PODS_OF_APP = 6


def _build_workload(kind, name, *, container=None, **spec):
    main = {
        "name": "main",
        "image": "wasm://embedded/echo",
        "resources": {"requests": {"cpu": "200m", "memory": "16Ki"}},
    }
    template = objects.pod_template(name, containers=[main | (container or {})])
    fields = {"selector": {"matchLabels": {"app": name}}, "template": template, **spec}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": fields}


def _build_object(api_version, kind, **spec):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "web"}, "spec": spec}


_PROBE = {"httpGet": {"path": "/", "port": 7000}, "periodSeconds": 2}
_CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Ki"}}}
_WEB = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}

APP = [
    _build_object("v1", "ResourceQuota", hard={"pods": "10"}),
    _build_workload(
        "Deployment",
        "web",
        replicas=2,
        container={"ports": [{"containerPort": 7000}], "readinessProbe": _PROBE, "livenessProbe": _PROBE},
    ),
    _build_workload(
        "StatefulSet",
        "db",
        replicas=2,
        serviceName="db",
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": _CLAIM}],
    ),
    _build_workload("DaemonSet", "agent"),
    _build_object("policy/v1", "PodDisruptionBudget", selector={"matchLabels": {"app": "web"}}, minAvailable=1),
    _build_object("autoscaling/v2", "HorizontalPodAutoscaler", scaleTargetRef=_WEB, minReplicas=2, maxReplicas=3),
]


def wait_for_app(cluster):
    for name in ("deployment/web", "statefulset/db"):
        cluster.wait_for(name, "jsonpath={.status.readyReplicas}=2")
    cluster.wait_for("daemonset/agent", "jsonpath={.status.numberReady}=2")
