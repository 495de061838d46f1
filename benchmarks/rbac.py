"""Benchmark in-process RBAC decisions with the bindings of a large cluster."""

import time
from collections.abc import Sequence

from benchmarks.measurement import Bench, Measurement
from kube32_sim.apimachinery.authorization import AuthorizationAttributes, UnionAuthorizer
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from kube32_sim.apis.rbac.bootstrap import load_bootstrap_objects

BINDINGS = 500
DECISIONS = 100_000


def build_authorizer() -> RbacAuthorizer:
    """Build the bootstrap policy plus many single-ConfigMap Roles, each bound to ann and one other user."""
    authorizer = RbacAuthorizer()
    for plural, namespace, obj in load_bootstrap_objects():
        name = obj["metadata"]["name"]
        if plural.endswith("bindings"):
            authorizer.put_binding(namespace, name, obj)
        else:
            authorizer.put_role(namespace, name, obj["rules"])
    for number in range(BINDINGS):
        name = f"config-{number}"
        rule = {"verbs": ["get"], "apiGroups": [""], "resources": ["configmaps"], "resourceNames": [name]}
        subjects = [{"kind": "User", "name": user} for user in ("ann", f"user-{number}")]
        authorizer.put_role("default", name, [rule])
        reference = {"kind": "Role", "name": name}
        authorizer.put_binding("default", name, {"roleRef": reference, "subjects": subjects})
    return authorizer


def measure_decision(
    authorizer: UnionAuthorizer,
    users: Sequence[User],
    attributes: Sequence[AuthorizationAttributes],
    runs: int,
    count: int,
) -> float:
    """Return the CPU microseconds per decision in the best run."""
    used = []
    for _ in range(runs):
        before = time.process_time()
        for number in range(count):
            authorizer.decide(users[number % len(users)], attributes[number % len(attributes)])
        used.append(time.process_time() - before)
    return 1e6 * min(used) / count


async def measure_decisions(bench: Bench) -> list[Measurement]:
    authorizer = UnionAuthorizer([build_authorizer()])
    groups = ("system:authenticated",)
    one, many = [User("ann", "", groups)], [User(f"user-{number}", "", groups) for number in range(BINDINGS)]
    reads = [
        AuthorizationAttributes("get", "", "v1", "configmaps", "", "default", f"config-{number}")
        for number in range(BINDINGS)
    ]
    deletes = [attributes._replace(verb="delete") for attributes in reads]
    count = bench.scale_count(DECISIONS)
    allowed = measure_decision(authorizer, one, reads, bench.runs, count)
    denied = measure_decision(authorizer, one, deletes, bench.runs, count)
    others = measure_decision(authorizer, many, reads, bench.runs, count)
    note = f"denied {denied:.1f} µs; {BINDINGS} users, one binding each: {others:.1f} µs"
    return [Measurement("rbac", f"RBAC decision, {BINDINGS} bindings of one user", allowed, "µs", 20, note=note)]
