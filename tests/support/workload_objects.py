"""Minimal API objects for controller tests."""

from itertools import count

from kube32_controllers.common.util.pod_control import compute_template_hash
from kube32_controllers.upstream.daemonset import controller as daemonsets

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.selectors import EVERYTHING
from kube32_sim.client.runtime.controller import Patch
from kube32_sim.client.runtime.groups import Groups
from tests.support.objects import stored_pod

NOW = 1_767_225_600.0
_numbers = count(1)


def template(image="app:1", **spec):
    return {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "app", "image": image}], "restartPolicy": "Always", **spec},
    }


def owned_pod(owner, kind, *, ready=False, phase=None, age=100.0, name=None, labels=None, deleting=False, **spec):
    """Build a pod of `owner` that was created, and became ready if `ready`, `age` seconds ago."""
    name = name or f"{owner['metadata']['name']}-{next(_numbers):05d}"
    api_version = "batch/v1" if kind == "Job" else "apps/v1"
    since = format_rfc3339(NOW - age)
    reference = {"apiVersion": api_version, "kind": kind, **{key: owner["metadata"][key] for key in ("name", "uid")}}
    pod = stored_pod(
        name,
        resourceVersion="7",
        creationTimestamp=since,
        labels={"app": "web", **(labels or {})},
        ownerReferences=[{**reference, "controller": True, "blockOwnerDeletion": True}],
        spec={"containers": [{"name": "app", "image": "app:1"}], **spec},
        status={"phase": phase or ("Running" if ready else "Pending")},
    )
    if ready:
        pod["status"]["conditions"] = [{"type": "Ready", "status": "True", "lastTransitionTime": since}]
    if deleting:
        pod["metadata"]["deletionTimestamp"] = format_rfc3339(NOW + 30)
        pod["metadata"]["deletionGracePeriodSeconds"] = 30
    return pod


def _workload_metadata(generation, age):
    identity = {"name": "web", "namespace": "default", "uid": "uid-web", "resourceVersion": "5"}
    return {**identity, "generation": generation, "creationTimestamp": format_rfc3339(NOW - age)}


def make_deployment(replicas=3, *, image="app:1", **spec):
    return {
        "metadata": _workload_metadata(generation=1, age=1000),
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "25%", "maxSurge": "25%"}},
            "progressDeadlineSeconds": 600,
            "template": template(image),
            **spec,
        },
        "status": {},
    }


def deployment_pod(deployment, image="app:1", **options):
    return owned_pod(
        deployment, "Deployment", labels={"pod-template-hash": compute_template_hash(template(image))}, **options
    )


def make_node(name, *, labels=None, hostname=True):
    metadata = {"name": name, "uid": f"uid-{name}", "resourceVersion": "3", "labels": dict(labels or {})}
    if hostname:
        metadata["labels"]["kubernetes.io/hostname"] = name
    return {"metadata": metadata, "spec": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}


class FakeLazyObject:
    """A `LazyObject` that caches nothing."""

    def __init__(self, obj):
        self.name, self.labels = obj["metadata"]["name"], obj["metadata"].get("labels", {})
        self.namespace = obj["metadata"].get("namespace", "")
        self.key = f"{self.namespace}/{self.name}"
        self.owners = [owner["uid"] for owner in obj["metadata"].get("ownerReferences", [])]
        self.get_object = lambda: obj
        self.summarize = lambda function: function(obj)


class FakeLister:
    """A `Lister` backed by a dict of object lists by resource."""

    def __init__(self, objects):
        self.objects = objects

    def get(self, resource, namespace, name):
        for obj in self.list(resource, namespace):
            if obj["metadata"]["name"] == name:
                return obj
        return None

    def get_by_key(self, resource, key):
        namespace, _, name = key.rpartition("/")
        return self.get(resource, namespace, name)

    def select(self, resource, namespace, selector=EVERYTHING):
        return [obj for obj in map(FakeLazyObject, self.list(resource, namespace)) if selector.matches(obj.labels)]

    def exists(self, resource, namespace, name):
        return self.get(resource, namespace, name) is not None

    def list(self, resource, namespace=""):
        objects = self.objects.get(resource, [])
        return [obj for obj in objects if not namespace or obj["metadata"].get("namespace", "") == namespace]

    def list_owned(self, resource, uid):
        return [
            obj
            for obj in self.list(resource)
            if any(owner["uid"] == uid for owner in obj["metadata"].get("ownerReferences", []))
        ]

    def select_owned(self, resource, uid):
        return [FakeLazyObject(obj) for obj in self.list_owned(resource, uid)]

    def decode(self, objects):
        return [obj.get_object() for obj in objects]

    def list_changed(self, scope):
        return list(filter(scope.contains, map(FakeLazyObject, self.list(scope.resource))))

    def group(self, scope, classify):
        members = {obj.key: obj for obj in self.list_changed(scope)}
        groups = Groups(classify, members.get)
        for obj in members.values():
            groups.put(obj)
        return groups

    def list_by_field(self, resource, field, value):
        assert field == "spec.nodeName"
        return [obj for obj in self.list(resource) if obj["spec"].get("nodeName", "") == value]


def reconcile_daemonset(daemonset, pods, nodes, *args, **kwargs):
    """Call the upstream controller's function of this name with the summaries of `pods`."""
    summaries = list(map(daemonsets.DaemonSetController().summarize, pods))
    return daemonsets.reconcile_daemonset(
        daemonset, summaries, daemonsets.find_daemon_nodes(daemonset, nodes), *args, **kwargs
    )


def make_daemonset(*, image="app:1", update="RollingUpdate", max_unavailable=1, **spec):
    return {
        "metadata": _workload_metadata(generation=3, age=10_000),
        "spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "updateStrategy": {"type": update, "rollingUpdate": {"maxUnavailable": max_unavailable}},
            "template": template(image, **spec),
        },
        "status": {},
    }


def actions_of(result, kind):
    return [action for action in result.actions if isinstance(action, kind)]


def status_patch(result):
    return actions_of(result, Patch)[-1].patch
