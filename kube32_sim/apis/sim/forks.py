"""Schemas of `forks`, served by `features/fork/resource` (see docs/how-to/forks.md)."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.schema_helpers import (
    META,
    build_kind_schema,
    build_list_schema,
    describe_integer,
    describe_object,
    describe_ref,
    describe_sim_ref,
    describe_string,
)


def build_definitions() -> dict[str, JsonObject]:
    spec = describe_object(
        "Server settings of a fork.", {"port": describe_integer("Port to listen on, or 0 for any free port.")}
    )
    status = describe_object(
        "The address and starting point of a fork.",
        {
            "server": describe_string("URL of the fork's API server. It accepts the same credentials as the original."),
            "revision": describe_string("The last resourceVersion that the fork shares with the original."),
            "forkedAt": describe_ref(f"{META}.MicroTime", "Cluster time at which the fork was created."),
        },
    )
    fork = build_kind_schema(
        "Fork",
        "An independent copy of the cluster on a virtual clock. Later changes are not shared.",
        spec=describe_sim_ref("ForkSpec", "Server settings of the fork."),
        status=describe_sim_ref("ForkStatus", "The address and starting point of the fork."),
    )
    return {"Fork": fork, "ForkList": build_list_schema("Fork"), "ForkSpec": spec, "ForkStatus": status}
