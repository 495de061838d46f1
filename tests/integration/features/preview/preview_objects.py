"""Build manifests for preview tests."""

from kube32_sim.client.manifests import Manifest

CONTAINER = {"name": "c", "image": "i"}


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
