"""A kopf operator that runs a Deployment for each Blinky and scales it down before deletion.

    export KUBECONFIG=~/.kube/kube32-sim
    kopf run --standalone --namespace default examples/operators/blinky/blinky.py

The official client writes the Deployments and the daemon's status; kopf handles everything else.
"""

from __future__ import annotations

import asyncio
from typing import Any

import kopf
from kubernetes import client, config

GROUP, VERSION, PLURAL = "example.com", "v1", "blinkies"
MANAGER = "blinky-operator"
LABEL = "example.com/blinky"
INTERVAL_SECONDS = 0.5  # for retries and polling


@kopf.on.startup(backoff=1)
def refuse_real_clusters(**arguments: Any) -> None:
    """Delete this handler to run against a real cluster."""
    kopf.login_via_client(**arguments)  # Ask the server that kopf will use, which in a pod is the pod's own.
    if all(group.name != "sim.kube32.io" for group in client.ApisApi().get_api_versions().groups):
        raise kopf.PermanentError("refusing a server that is not kube32-sim; set KUBECONFIG=~/.kube/kube32-sim")


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    config.load_kube_config()
    # If the timer is running when a Blinky is deleted, kopf would otherwise check again only after a minute.
    settings.background.cancellation_polling = INTERVAL_SECONDS
    settings.persistence.finalizer = f"{PLURAL}.{GROUP}/{MANAGER}"
    settings.persistence.progress_storage = kopf.AnnotationsProgressStorage(prefix=f"{MANAGER}.{GROUP}")
    settings.persistence.diffbase_storage = kopf.AnnotationsDiffBaseStorage(prefix=f"{MANAGER}.{GROUP}")


@kopf.on.resume(GROUP, VERSION, PLURAL, backoff=INTERVAL_SECONDS)
@kopf.on.create(GROUP, VERSION, PLURAL, backoff=INTERVAL_SECONDS)
@kopf.on.update(GROUP, VERSION, PLURAL, field="spec", backoff=INTERVAL_SECONDS)
def deploy(body: kopf.Body, name: str, patch: kopf.Patch, reason: str, **_: Any) -> None:
    """Create or update the Deployment with server-side apply."""
    apply(build_deployment(body))
    patch.status["deployment"] = name
    kopf.info(body, reason="Deployed", message=f"{reason}: {body.spec['boards']} boards blink")


@kopf.on.delete(GROUP, VERSION, PLURAL, backoff=INTERVAL_SECONDS)
def switch_off(body: kopf.Body, name: str, namespace: Any, **_: Any) -> None:
    """Scale the Deployment to zero, and keep the finalizer until its last pod is deleted."""
    apply(build_deployment(body, replicas=0))
    if list_pods(namespace, name):
        raise kopf.TemporaryError("some LEDs are still on", delay=INTERVAL_SECONDS)


@kopf.timer(GROUP, VERSION, PLURAL, interval=INTERVAL_SECONDS)
def count(name: str, namespace: Any, status: kopf.Status, patch: kopf.Patch, **_: Any) -> None:
    """Count the ready pods. A pod on an unreachable node keeps the phase Running."""
    conditions = [condition for pod in list_pods(namespace, name) for condition in pod.status.conditions or ()]
    lit = sum(condition.type == "Ready" and condition.status == "True" for condition in conditions)
    if lit != status.get("lit"):
        patch.status["lit"] = lit


@kopf.daemon(GROUP, VERSION, PLURAL, backoff=INTERVAL_SECONDS, cancellation_timeout=1)
async def blink(name: str, namespace: Any, spec: kopf.Spec, stopped: kopf.DaemonStopped, **_: Any) -> None:
    """Toggle the LED in the status. This patches directly, since kopf only patches when a daemon exits."""
    custom, led = client.CustomObjectsApi(), "off"
    while not stopped:
        led = "off" if led == "on" else "on"
        body = {"status": {"led": led}}
        await asyncio.to_thread(
            custom.patch_namespaced_custom_object_status, GROUP, VERSION, namespace, PLURAL, name, body
        )
        await stopped.wait(spec["period"])


def build_deployment(blinky: kopf.Body, replicas: int | None = None) -> dict[str, Any]:
    """Build the Deployment that a Blinky owns. `replicas` overrides `spec.boards`."""
    spec, labels = blinky.spec, {LABEL: blinky.metadata.name}
    container = {"name": "led", "image": spec["image"], "env": [{"name": "PERIOD", "value": str(spec["period"])}]}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": blinky.metadata.name, "namespace": blinky.metadata.namespace, "labels": labels},
        "spec": {
            "replicas": spec["boards"] if replicas is None else replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
        },
    }
    kopf.append_owner_reference(deployment, owner=blinky)
    return deployment


def apply(deployment: dict[str, Any]) -> None:
    name, namespace = deployment["metadata"]["name"], deployment["metadata"]["namespace"]
    options: dict[str, Any] = {"field_manager": MANAGER, "force": True, "_content_type": "application/apply-patch+yaml"}
    client.AppsV1Api().patch_namespaced_deployment(name, namespace, deployment, **options)


def list_pods(namespace: str, name: str) -> list[Any]:
    return client.CoreV1Api().list_namespaced_pod(namespace, label_selector=f"{LABEL}={name}").items
