"""`forks`: branches of the cluster with servers of their own; `features/fork/resource` answers (docs/forks.md)."""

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
    asked = object_schema(
        "How a fork is to be served.", {"port": integer("Where it listens; 0: at any port that is free.")}
    )
    status = object_schema(
        "Where a fork is, and from which moment it goes on.",
        {
            "server": string("Its address; it is called as the original is, with the same credentials."),
            "revision": string("The resourceVersion up to which both have the same past."),
            "forkedAt": reference(f"{META}.MicroTime", "What time it was then, by both clocks."),
        },
    )
    fork = kind_schema(
        "Fork",
        "A branch of the cluster on a virtual clock. What happens on either side is not seen on the other.",
        spec=sim_reference("ForkSpec", "How it is to be served."),
        status=sim_reference("ForkStatus", "Where it is."),
    )
    return {"Fork": fork, "ForkList": list_schema("Fork"), "ForkSpec": asked, "ForkStatus": status}
