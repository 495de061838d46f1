"""Node and pod builders for the scheduler and node lifecycle tests."""

from tests.support import objects


def stored_node(name, *, allocatable=None, capacity=None, labels=None, ready=True, unschedulable=False, **metadata):
    status = {"conditions": [{"type": "Ready", "status": "True" if ready else "False"}]}
    if allocatable is not None:
        status["allocatable"] = allocatable
    if capacity is not None:
        status["capacity"] = capacity
    return {
        "metadata": {"name": name, "uid": f"uid-{name}", "labels": labels or {}, **metadata},
        "spec": {"unschedulable": True} if unschedulable else {},
        "status": status,
    }


def container(requests=None, limits=None):
    return {"name": "main", "resources": {"requests": requests or {}, "limits": limits or {}}}


def defaulted_pod(
    name, requests=None, *, phase="Pending", node_name="", status=None, created="2026-01-01T00:00:00Z", **spec
):
    """Build a stored pod with the fields that the API server fills in and the scheduler reads."""
    if node_name:
        spec["nodeName"] = node_name
    spec.setdefault("containers", [container(requests)])
    spec.setdefault("schedulerName", "default-scheduler")
    status = {"phase": phase, **(status or {})}
    return objects.stored_pod(name, generation=1, creationTimestamp=created, spec=spec, status=status)
