"""Build manifests and cluster states for preview tests, and expand them into pods."""

import pytest

from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.placements import ClusterState, PreviewError
from kube32_sim.features.preview.workloads import expand_manifests

CONTAINER = {"name": "c", "image": "i"}
HOSTNAME = "kubernetes.io/hostname"


def manifest(api_version, kind, name="web", namespace="default", **rest):
    metadata = {"generateName": name} if name.endswith("-") else {"name": name}
    obj = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **rest}
    return Manifest(obj, "app.yaml, document 1", namespace)


def template(labels=None, **spec):
    return {"metadata": {"labels": labels or {"app": "web"}}, "spec": {"containers": [CONTAINER], **spec}}


def workload(kind, name="web", namespace="default", pod=None, **spec):
    """Build a workload manifest. `pod` holds extra pod spec fields."""
    group, selector = ("batch/v1", {}) if kind == "Job" else ("apps/v1", {"selector": {"matchLabels": {"app": "web"}}})
    pod = {"restartPolicy": "Never"} | (pod or {}) if kind == "Job" else pod or {}
    return manifest(group, kind, name, namespace, spec={**selector, "template": template(**pod), **spec})


def pod(name="web", namespace="default", **spec):
    return manifest("v1", "Pod", name, namespace, spec={"containers": [CONTAINER], **spec})


def node(name, **labels):
    return {"metadata": {"name": name, "labels": labels}}


def existing_pod(name, owner=None, labels=None, phase="Running"):
    """Build a pod that is already bound. `owner` is a (kind, name) pair."""
    metadata = {"name": name, "namespace": "default", "labels": labels or {}}
    if owner:
        reference = {"apiVersion": "apps/v1", "kind": owner[0], "name": owner[1], "uid": "1", "controller": True}
        metadata["ownerReferences"] = [reference]
    return {"metadata": metadata, "spec": {"nodeName": "a"}, "status": {"phase": phase}}


def state(nodes=(), pods=(), classes=(), ranges=(), namespaces=None):
    return ClusterState(nodes, pods, classes, ranges, ["from the start"], namespaces=namespaces)


def priority_class(name, value, **fields):
    return {"metadata": {"name": name}, "value": value, "preemptionPolicy": "PreemptLowerPriority", **fields}


def limit_range(namespace="default", **limit):
    metadata = {"name": "limits", "namespace": namespace}
    return {"metadata": metadata, "spec": {"limits": [{"type": "Container", **limit}]}}


def expand(*manifests, upstream=False, **state_args):
    return expand_manifests(manifests, state(**state_args), "kestrel" if upstream else "kube32")


def names(*manifests, **state_args):
    return [candidate.name for candidate in expand(*manifests, **state_args)[0]]


def spec_of(*manifests, **state_args):
    return expand(*manifests, **state_args)[0][0].obj["spec"]


def warnings(*manifests, **state_args):
    first, *others = expand(*manifests, **state_args)[1].warnings
    assert first == "from the start"
    return others


def problems(*manifests, **state_args):
    with pytest.raises(PreviewError) as caught:
        expand(*manifests, **state_args)
    return [line.removeprefix("app.yaml, document 1 ") for line in str(caught.value).splitlines()]
