"""A pod launcher that works until something goes wrong. See docs/how-to/explore.md."""

import time
from uuid import uuid4

from kubernetes import client, config


def connect():
    configuration = client.Configuration()
    config.load_kube_config(client_configuration=configuration)
    return client.CoreV1Api(client.ApiClient(configuration))


def run_task(api, command):
    name = f"task-{uuid4().hex[:8]}"
    spec = {"restartPolicy": "Never", "containers": [{"name": "task", "image": "busybox", "command": command}]}
    try:
        api.create_namespaced_pod("default", {"metadata": {"name": name}, "spec": spec})
        while (pod := api.read_namespaced_pod(name, "default")).status.phase != "Succeeded":
            if pod.status.phase == "Failed":
                raise RuntimeError(f"{name} failed")
            time.sleep(0.2)
        return api.read_namespaced_pod_log(name, "default")
    finally:
        api.delete_namespaced_pod(name, "default")
