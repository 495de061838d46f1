"""Build unreachable nodes and tolerations for the node lifecycle tests of both profiles."""

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apis.core.taints import UNREACHABLE
from kube32_sim.client.runtime.controller import Emit
from tests.support.scheduling_objects import stored_node

NOW = EPOCH + 100
NO_SCHEDULE = {"key": UNREACHABLE, "effect": "NoSchedule"}


def tolerates(seconds=None, **fields):
    toleration = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", **fields}
    return toleration if seconds is None else {**toleration, "tolerationSeconds": seconds}


def unreachable_node(*taints, since=NOW, **args):
    obj = stored_node("n", **args)
    condition = {
        "type": "Ready",
        "status": "Unknown",
        "reason": "NodeStatusUnknown",
        "lastTransitionTime": format_rfc3339(since),
    }
    obj["status"]["conditions"] = [condition]
    obj["spec"]["taints"] = list(taints)
    return obj


def event_reasons(result):
    return [action.reason for action in result.actions if isinstance(action, Emit)]
