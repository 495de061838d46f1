"""Schemas of `nodeforecasts`, which `features/why/upcoming.py` computes for the dashboard."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import schema_helpers as schemas

_TIME = f"{schemas.META}.MicroTime"


def build_definitions() -> dict[str, JsonObject]:
    status = {
        "external": schemas.describe_boolean("Whether the node's kubelet, if it has one, runs outside the server."),
        "late": schemas.describe_boolean(
            "Whether a fault blocks the node's heartbeats, or less than a third of its heartbeat timeout is left."
        ),
        "renewTime": schemas.describe_ref(_TIME, "When the node last renewed its Lease, on the cluster's clock."),
        "deadlines": schemas.describe_sim_ref_array(
            "NodeDeadline", "What happens unless the node sends a heartbeat, earliest first."
        ),
    }
    deadline = {
        "type": schemas.describe_string(
            "NotReady, Taint (the NoExecute taint), Eviction or Online (after a timed or flapping fault)."
        ),
        "time": schemas.describe_ref(_TIME, "When it is due."),
        "pods": schemas.describe_integer("For an eviction, the number of pods."),
    }
    return {
        "NodeForecast": schemas.build_kind_schema(
            "NodeForecast",
            "What is due next for the node of the same name. Healthy nodes that the server runs have no forecast.",
            status=schemas.describe_object("The node's last heartbeat and its deadlines.", status),
        ),
        "NodeForecastList": schemas.build_list_schema("NodeForecast"),
        "NodeDeadline": schemas.describe_object("A change that is due for a node.", deadline),
    }
