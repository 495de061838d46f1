"""Hold the example calls that errors show, so that one message is enough to correct a wrong call.

A test runs every example.
"""

from collections.abc import Iterable

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.storage.interface import Store

EXAMPLES = {
    "set_behavior": (
        r'set_behavior(image="etl:*", duration="3s", exit_code=0, log="first\nsecond\n")',
        'set_behavior(image="etl:*", reason="OOMKilled")',
        'set_behavior(image="etl:*", pull_error="not found")',
        r'set_behavior(image="etl:*", runs=[{"exit_code": 1}, {"exit_code": 0, "log": "ok\n"}])'
        "  # for restarts, or a Job's pods",
        """set_behavior(image="etl:*", script='echo "$MY_VAR"; sleep 5; echo "$1"')  # instead of a function""",
        r'set_behavior(image="db:*", duration="forever", exec=[{"command": "pg_isready*", "stdout": "ok\n"}])',
    ),
    "fault": (
        'fault("pod/web", "evict")  # only on a Linux node',
        'fault("pod/web", "crash", 3)  # its running container exits with 3; also "oom"',
        'fault("node/NODE", "stopped")  # the node is lost until heal("node/NODE")',
    ),
    "heal": ('heal("node/NODE")',),
    "api_fault": ('api_fault(verb="create", resource="pods", fault=503, times=2)',),
    "apply": ('apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "jobs"}})',),
    "create": ('create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "jobs"}})',),
    "get": ('get("pod/web", namespace="default")["status"]["phase"]',),
    "list": ('list("pods", labels="app=web")',),
    "patch": ('patch("node/NODE", {"metadata": {"labels": {"gpu": "yes"}}})',),
    "delete": ('delete("pod/web", grace_period=0)',),
    "wait_for": (
        'wait_for("pod/web", "jsonpath={.status.phase}=Running", timeout="2h")',
        'wait_for("pods", "condition=Ready", labels="app=web")',
    ),
    "wait_for_watch": ('wait_for_watch("pods", timeout="10s")',),
    "assert_object": ('assert_object("pod/web", {"status": {"phase": "Running"}})',),
    "advance": ('advance("10m")',),
    "settle": ('settle(quiet="100ms")',),
    "logs": ('logs("pod/web", container="main")',),
    "events": ('events("pod/web", namespace="default")  # each has ["reason"] and ["message"]',),
    "requests": ('requests("delete", "pods")  # what HTTP clients have sent; each has .verb, .name, .code',),
    "on_exec": (r'on_exec(lambda request: "ok\n" if request.command[0] == "psql" else None)',),
    "run_locally": ('run_locally(image="operator:*", command=["python", "operator.py"])',),
}
"""The examples of each method that takes arguments. The first is the most typical. NODE is a node's name."""

OVERVIEW = (
    *EXAMPLES["fault"],
    *(EXAMPLES[name][0] for name in ("api_fault", "set_behavior", "create", "patch", "wait_for", "logs", "requests")),
)
"""The calls for which users most often guess a method of another name."""


def format_examples(examples: Iterable[str], store: Store) -> str:
    """Return the lines to append to an error message, or "" if there are no examples. They name a node of `store`."""
    # This runs outside the cluster's thread, so copy the nodes before that thread can change them.
    nodes = list(store.list_unordered(NODES))
    node = min(nodes, key=lambda node: (CONTROL_PLANE_LABEL in node.labels, node.name)).name if nodes else "NAME"
    lines = "".join(f"\n    kube32.{example.replace('NODE', node)}" for example in examples)
    return f"\n  for example:{lines}" if lines else ""
