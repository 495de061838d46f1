"""Act as the kubelets of a workload's pods, and describe what its controller has done."""

from collections import Counter
from operator import itemgetter
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    PodState,
    container,
    get_condition,
    get_name,
    get_node,
    is_terminating,
    list_conditions,
)
from tests.conformance.kube32.server import Server


def describe_pod(pod: JsonObject) -> str:
    """Return a pod's node, phase and version of the template, as in `a Running v2 terminating`."""
    version = pick(pod, "spec.containers.0.env.0.value") or "v1"
    description = f"{get_node(pod) or 'unbound'} {pick(pod, 'status.phase')} {version}"
    return f"{description} terminating" if is_terminating(pod) else description


class Workload:
    """A workload that a scenario has created. Each method first waits for the controller to finish."""

    def __init__(self, server: Server, collection: str, body: JsonObject) -> None:
        server.create(collection, body)
        self.server = server
        self.name = get_name(body)
        self.path = f"{collection}/{self.name}"

    def list_pods(self) -> list[JsonObject]:
        self.server.settle()
        return self.server.list_pods(self.name)

    def note(self, label: str) -> None:
        """Note the pods, and the counts and conditions in the workload's status. A count of 0 is left out."""
        pods = Counter(sorted(map(describe_pod, self.list_pods())))
        found = self.server.get(self.path)
        status = found["status"] if found.code == 200 else None
        counts = {key: value for key, value in sorted((status or {}).items()) if isinstance(value, int) and value}
        self.server.note(f"{label}: pods", pods)
        self.server.note(f"{label}: status", counts | {"conditions": list_conditions(found.body)})

    def note_pod_metadata(self) -> None:
        """Note what the controller adds to the template. Hashes and suffixes vary, so only their lengths count."""
        pod = self.list_pods()[0]
        labels = pod["metadata"]["labels"]
        owners = [[owner["kind"], owner.get("controller")] for owner in pod["metadata"]["ownerReferences"]]
        self.server.note("lengths in a pod's name", [len(part) for part in get_name(pod).split("-")])
        self.server.note("lengths of a pod's labels", {key: len(labels[key]) for key in sorted(labels)})
        self.server.note("a pod's owners", owners)
        self.server.note("a pod's nodeSelector", pick(pod, "spec.nodeSelector"))
        self.server.note("a pod's tolerations", sorted(pod["spec"]["tolerations"], key=itemgetter("key")))

    def report(self, state: PodState, count: int | None = None) -> None:
        """Report a state for all pods that can enter it, or for `count` of them."""
        pods = [pod for pod in self.list_pods() if get_node(pod) and not is_terminating(pod)]
        pods = [pod for pod in pods if pick(pod, "status.phase") in ("Pending", "Running")]
        if state == "ready":
            pods = [pod for pod in pods if get_condition(pod, "Ready").get("status") != "True"]
        for pod in pods[:count]:
            self.server.report(get_name(pod), state)

    def finish_deletions(self) -> None:
        for pod in filter(is_terminating, self.list_pods()):
            self.server.remove_pod(get_name(pod))

    def patch_spec(self, **spec: Any) -> int:
        self.server.settle()  # kube32's controllers can overwrite a patch that arrives while they write a status.
        return self.server.patch(self.path, {"spec": spec}).code

    def change_template(self, version: str) -> int:
        main = container({"memory": "16Ki"}, env=[{"name": "VERSION", "value": version}])
        return self.patch_spec(template={"spec": {"containers": [main]}})
