"""Update the DaemonSet of ../agent.yaml one zone at a time, and halt at a zone in which the new version fails."""

import json
import time

ZONE_LABEL = "topology.kubernetes.io/zone"
ZONES = ["north", "south", "shed"]
TRIAL_SECONDS = 60


def roll_out(core, apps, image):
    """Return the zone at which the rollout has halted, or None. `core` and `apps` are APIs of the official client."""
    # With OnDelete, only the pods that we delete get the new image.
    template = {"spec": {"containers": [{"name": "agent", "image": image}]}}
    change = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}, "template": template}}
    apps.patch_namespaced_daemon_set("agent", "default", change)
    for zone in ZONES:
        boards = [node["metadata"]["name"] for node in read(core.list_node, label_selector=f"{ZONE_LABEL}={zone}")]
        for pod in list_agents(core, boards):
            core.delete_namespaced_pod(pod["metadata"]["name"], "default", _preload_content=False).drain_conn()
        time.sleep(TRIAL_SECONDS)
        healthy = [pod for pod in list_agents(core, boards) if is_healthy(pod, image)]
        if len(healthy) < len(boards):
            return zone
    return None


def is_healthy(pod, image):
    [container] = pod["status"].get("containerStatuses", [{}])
    # A container that keeps crashing is ready between its crashes.
    return container.get("image") == image and container["ready"] and container["restartCount"] == 0


def list_agents(core, boards):
    pods = read(core.list_namespaced_pod, "default", label_selector="app=agent")
    return [pod for pod in pods if pod["spec"].get("nodeName") in boards]


def read(list_call, *args, **options):
    """Return a list's items as dicts, because the client's models need fields that a board omits."""
    return json.loads(list_call(*args, _preload_content=False, **options).data)["items"]
