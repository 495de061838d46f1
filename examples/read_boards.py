"""Print the Nodes and pods of the current kubeconfig's cluster, without the models of the official Python client.

Those models require fields that kube32 does not send. See docs/how-to/real-boards.md.
"""

import json

from kubernetes import client, config, watch


def print_nodes_and_pods(core):
    nodes = json.loads(core.list_node(_preload_content=False).data)
    for node in nodes["items"]:
        print(node["metadata"]["name"], "cordoned" if is_cordoned(node) else "schedulable")

    pods = json.loads(core.list_namespaced_pod("default", _preload_content=False).data)
    for pod in pods["items"]:
        print(pod["metadata"]["name"], pod["status"]["phase"], "ready" if is_ready(pod) else "not ready")


# On a board, this needs version 37 of the client. Older ones send `watch=True`, which a board takes for a list.
def watch_pods(core, seconds=60):
    for event in watch.Watch("object").stream(core.list_namespaced_pod, "default", timeout_seconds=seconds):
        pod = event["object"]
        yield event["type"], pod["metadata"]["name"], pod["status"]["phase"]


def is_cordoned(node):
    return node.get("spec", {}).get("unschedulable", False)


def is_ready(pod):
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True"


if __name__ == "__main__":
    config.load_kube_config()
    print_nodes_and_pods(client.CoreV1Api())
