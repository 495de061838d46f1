"""Schemas of `forks`, served by `features/fork/resource` (see docs/how-to/forks.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    integer,
    kind_schema,
    list_schema,
    object_schema,
    reference,
    sim_reference,
    string,
)


def definitions() -> dict[str, JsonObject]:
    spec = object_schema("Server settings of a fork.", {"port": integer("Port to listen on, or 0 for any free port.")})
    status = object_schema(
        "The address and starting point of a fork.",
        {
            "server": string("URL of the fork's API server. It accepts the same credentials as the original."),
            "revision": string("The last resourceVersion that the fork shares with the original."),
            "forkedAt": reference(f"{META}.MicroTime", "Cluster time at which the fork was created."),
        },
    )
    fork = kind_schema(
        "Fork",
        "An independent copy of the cluster on a virtual clock. Later changes are not shared.",
        spec=sim_reference("ForkSpec", "Server settings of the fork."),
        status=sim_reference("ForkStatus", "The address and starting point of the fork."),
    )
    return {"Fork": fork, "ForkList": list_schema("Fork"), "ForkSpec": spec, "ForkStatus": status}
