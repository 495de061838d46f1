"""Build pods that run as local programs, and inspect their processes."""

import base64
import json
import sys
from pathlib import Path
from typing import Any

import psutil

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.support import objects
from tests.support.certificates import certificates_for
from tests.support.waiting import NEVER, until

IMAGE = "example.com/local:1"
OPTIONS: dict[str, Any] = {
    "profile": "kubernetes",
    "tls_self_signed": True,
    "clock": "virtual",
    "nodes": 1,
    "pod_start_latency": 0,
    "pod_stop_latency": 0,
}
SIM = "sim.kube32.io/v1alpha1"
SERVER = str(Path(__file__).with_name("local_server.py"))
# Only Linux lets a process adopt its orphans, so elsewhere a daemon is found only if it stays in the process group.
_SETSID = "setsid " if sys.platform == "linux" else ""
# Prints the IDs of itself, a child, and a daemon that has left its parent and, on Linux, its session.
FAMILY = f"sleep 600 & c=$!; daemon=$({_SETSID}sh -c 'sleep 600 >/dev/null 2>&1 & echo $!'); echo $$$$ $c $daemon"


def build_local_pod(script: str, *, name: str = "p", container: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Return a pod that runs a script in the host's shell, and is not restarted unless `spec` says so."""
    main = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **(container or {})}
    return objects.named_pod(name, **{"restartPolicy": "Never", "containers": [main], **spec})


def is_alive(process: str) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return psutil.Process(int(process)).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def get_status(pod: JsonObject) -> JsonObject:
    status: JsonObject = pod["status"]["containerStatuses"][0]
    return status


def wait_for_exit(cluster: Kube32, name: str = "p") -> JsonObject:
    [pod] = cluster.wait_for(f"pod/{name}", lambda pod: get_status(pod)["state"]["terminated"])
    terminated: JsonObject = get_status(pod)["state"]["terminated"]
    return terminated


def run(cluster: Kube32, pod: JsonObject) -> str:
    """Run a pod that must succeed, and return its log."""
    cluster.create(pod)
    name = pod["metadata"]["name"]
    terminated = wait_for_exit(cluster, name)
    assert terminated["exitCode"] == 0, (terminated, cluster.logs(name))
    return cluster.logs(name)


def start(cluster: Kube32, pod: JsonObject) -> list[str]:
    """Start a pod, and return the words of its first line of output."""
    cluster.create(pod)
    name = pod["metadata"]["name"]
    cluster.wait_for(f"pod/{name}", lambda pod: pod["status"]["phase"] != "Pending")
    until(lambda: "\n" in cluster.logs(name), "the program prints a line")
    return cluster.logs(name).split()


def build_deployment(image: str) -> JsonObject:
    template = objects.pod_template("operator", containers=[{"name": "main", "image": image}])
    return objects.deployment_manifest("operator", template=template)


def build_server_pod(port: int, name: str = "p", **container: Any) -> JsonObject:
    """Return a pod that runs `local_server.py`, and has its name in the label `app`."""
    pod = build_local_pod("", name=name, container={"command": [sys.executable, "-IS", SERVER, str(port)], **container})
    pod["metadata"]["labels"] = {"app": name}
    return pod


def build_probe(port: int | str, path: str = "/", **action: Any) -> JsonObject:
    return {"httpGet": {"port": port, "path": path, **action}, "periodSeconds": 1, "timeoutSeconds": NEVER}


def list_messages(cluster: Kube32, reference: str, reason: str) -> list[str]:
    return [event["message"] for event in cluster.events(reference) if event["reason"] == reason]


def explain(cluster: Kube32, name: str = "p") -> str:
    """Return all that `why` says about a pod."""
    spec = {"pod": {"namespace": "default", "name": name}}
    return json.dumps(cluster.create(objects.manifest("Explanation", "x", apiVersion=SIM, spec=spec))["status"])


def install_webhook(cluster: Kube32, port: int, directory: Path) -> JsonObject:
    """Send new Secrets to a Service, and return a pod named `hook` that would serve it and deny them."""
    ca, chain, key = certificates_for("hook.default.svc")
    (directory / "tls.pem").write_bytes(chain + key)
    ports = [{"port": 443, "targetPort": "https"}]
    cluster.create(objects.manifest("Service", "hook", spec={"selector": {"app": "hook"}, "ports": ports}))
    webhook = {
        "name": "hook.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": 30,
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}],
        "clientConfig": {
            "service": {"namespace": "default", "name": "hook"},
            "caBundle": base64.b64encode(ca).decode(),
        },
    }
    version = "admissionregistration.k8s.io/v1"
    cluster.create(objects.manifest("ValidatingWebhookConfiguration", "hook", apiVersion=version, webhooks=[webhook]))
    return build_server_pod(
        port,
        "hook",
        args=[str(directory / "tls.pem")],
        ports=[{"name": "https", "containerPort": port}],
        readinessProbe=build_probe("https", scheme="HTTPS"),
    )
