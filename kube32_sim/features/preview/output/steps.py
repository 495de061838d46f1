"""Format the steps of a plan as JSON."""

from collections import Counter

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.questions.plans.steps import AddNodes, ApplyManifests, DeletePods, MakeChanges, Plan


def serialize_steps(plan: Plan) -> list[JsonObject]:
    """Return the steps in order, without those that do nothing."""
    steps: list[JsonObject] = []
    for step in plan:
        match step:
            case AddNodes(nodes) if nodes:
                counts = Counter(nodes.values()).items()
                items = [{"type": item.type_name, "zone": item.zone, "count": count} for item, count in counts]
                steps.append({"action": "addNodes", "nodes": items})
            case DeletePods(keys) if keys:
                steps.append({"action": "deletePods", "pods": list(keys)})
            case MakeChanges(changes):
                steps += ({"action": "change", "kind": change.kind, "object": change.target} for change in changes)
            case ApplyManifests(manifests) if manifests:
                steps.append({"action": "applyManifests"})
    return steps
