"""Build pods that need pins or claims, and say what has become of them."""

from kube32_sim.apimachinery.meta import find_condition

FREE_PERIPHERALS = "kube32.io/free-peripherals"


def build_pin_pod(name, requests="", *, claim=None, annotations=None, **spec):
    """Return a small pod with requests such as `gpio=2 uart-1`, and with annotations under `kube32.io/`."""
    pairs = (request.partition("=") for request in requests.split())
    amounts = {"memory": "16Ki"} | {f"esp32.io/{resource}": amount or "1" for resource, _, amount in pairs}
    container = {"name": "main", "image": "wasm://embedded/echo", "resources": {"requests": amounts}}
    if claim:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    prefixed = {f"kube32.io/{key}": text for key, text in (annotations or {}).items()}
    metadata = {"name": name, "labels": {"app": name}, "annotations": prefixed}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container], **spec}}


def build_claim(name, size):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def describe_fates(cluster):
    """Return each pod's phase and node, or the scheduler's message, by its name."""
    return {
        pod["metadata"]["name"]: f"{pod['status']['phase']} on {pod['spec']['nodeName']}"
        if pod["spec"].get("nodeName")
        else find_condition(pod, "PodScheduled").get("message")
        for pod in cluster.list("pods")
    }


def place(cluster, pod):
    """Create a pod, give its board the time to start and report it, and return its fate."""
    cluster.apply(pod)
    cluster.advance(12)
    return describe_fates(cluster)[pod["metadata"]["name"]]
