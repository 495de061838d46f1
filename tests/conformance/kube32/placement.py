"""Read the scheduler's decisions."""

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import NODES, PODS, get_condition, get_name, get_node
from tests.conformance.kube32.server import Server


def describe_placement(pod: JsonObject) -> str | None:
    """Return a pod's node, or the message in kube-scheduler's format that says why it has none."""
    return get_node(pod) or get_condition(pod, "PodScheduled").get("message")


def place(server: Server, pod: JsonObject) -> str | int | None:
    """Create a pod, and return its placement in the response, or the code with which it was refused."""
    response = server.post(PODS, pod)
    if response.verdict == 201:
        return describe_placement(response.body)
    if response.code == 201:  # Without strict mode, the simulator has only warned.
        server.remove_pod(get_name(pod))
    return response.verdict


def note_placements(server: Server, label: str, nodes: list[JsonObject], *pods: JsonObject) -> None:
    """Note where pods go in a cluster that has only these nodes."""
    server.clear()
    server.create(NODES, *nodes)
    server.note(label, [place(server, pod) for pod in pods])
