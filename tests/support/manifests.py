"""Sample manifests for the kubectl tests."""

import json

from kube32_sim.apimachinery.types import JsonObject
from tests.support.kubectl import Kubectl

SETTINGS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, labels: {set: one}}
data: {a: "1", b: "2"}
"""
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {set: one}}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: "web:1", env: [{name: A, value: "1"}, {name: B, value: "2"}], ports: [{containerPort: 80}]}
      - {name: side, image: "side:1"}
"""
POD_WITH_UNKNOWN_FIELD = """
apiVersion: v1
kind: Pod
metadata: {name: mistaken}
spec: {containers: [{name: a, image: "a:1", imag: b}]}
"""
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {
        "name": "blinky",
        "labels": {"app": "blinky"},
        "annotations": {"sim.kube32.io/log": "LED on\nLED off"},
    },
    "spec": {"containers": [{"name": "led", "image": "blinky:1.0", "resources": {"limits": {"memory": "32Ki"}}}]},
}
# A Linux node cannot start a container within a memory limit that suits a board.
LINUX_POD = {
    **POD,
    "spec": {"containers": [{"name": "led", "image": "blinky:1.0", "resources": {"limits": {"memory": "32Mi"}}}]},
}


def start_pod(kubectl: Kubectl, pod: JsonObject = POD) -> None:
    kubectl.run_without_warnings("create", "-f", "-", stdin=json.dumps(pod))
    kubectl.run_without_warnings("wait", "--for=condition=Ready", "pod/blinky")
