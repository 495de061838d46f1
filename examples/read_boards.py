"""Print the Nodes and pods of the current kubeconfig's cluster, without the models of the official Python client.

Those models require fields that kube32 does not send. See docs/how-to/real-boards.md.
"""

import json

from kubernetes import client, config


def print_nodes_and_pods(api):
    nodes = json.loads(api.list_node(_preload_content=False).data)
    for node in nodes["items"]:
        print(node["metadata"]["name"], node["status"]["nodeInfo"]["kubeletVersion"])

    pods = json.loads(api.list_namespaced_pod("default", _preload_content=False).data)
    for pod in pods["items"]:
        print(pod["metadata"]["name"], pod["status"]["phase"])


if __name__ == "__main__":
    config.load_kube_config()
    print_nodes_and_pods(client.CoreV1Api())
