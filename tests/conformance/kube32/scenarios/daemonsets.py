"""The DaemonSet controller."""

from typing import Any

from tests.conformance.kube32.objects import DAEMON_SETS, NODES, get_name, node, workload
from tests.conformance.kube32.scenario import scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.workloads import Workload


def create_ready_daemon_set(server: Server, name: str = "agent", **spec: Any) -> Workload:
    daemon_set = Workload(server, DAEMON_SETS, workload("DaemonSet", name, **spec))
    daemon_set.report("ready")
    return daemon_set


@scenario()
def placement(server: Server) -> None:
    server.create(NODES, *(node(name, labels={"role": "sensor"}) for name in "abc"), node("d"))
    agent = Workload(server, DAEMON_SETS, workload("DaemonSet", "agent", {"nodeSelector": {"role": "sensor"}}))
    agent.note("created")
    agent.note_pod_metadata()
    agent.report("ready")
    agent.note("ready")
    server.patch(f"{NODES}/a", {"metadata": {"labels": {"role": None}}})
    server.patch(f"{NODES}/d", {"metadata": {"labels": {"role": "sensor"}}})
    agent.note("the label moves from a to d")
    agent.finish_deletions()
    server.delete(f"{NODES}/b")
    agent.note("b is deleted")
    server.note("Events", server.list_events("agent"))
    server.delete(agent.path)
    agent.note("the DaemonSet is deleted")


@scenario()
def unsuitable_nodes(server: Server) -> None:
    server.create(
        NODES,
        node("cordoned", unschedulable=True),
        node("full", {"memory": "1Ki"}),
        node("renamed", labels={"kubernetes.io/hostname": "other"}),
        node("tainted", taints=[{"key": "mine", "effect": "NoSchedule"}]),
    )
    agent = create_ready_daemon_set(server)
    agent.note("created")
    agent.report("failed")
    agent.note("a pod has failed")


@scenario()
def rolling_update(server: Server) -> None:
    server.create(NODES, *(node(name) for name in "abc"))
    agent = create_ready_daemon_set(server)
    agent.change_template("v2")
    for name in "abc":
        agent.note(f"the old pod on {name} terminates")
        agent.finish_deletions()
        agent.note(f"the new pod on {name} starts")
        agent.report("ready")
    agent.note("finished")
    server.report(get_name(agent.list_pods()[-1]), "unready")
    agent.change_template("v3")
    agent.note("the pod on c is unready")


@scenario()
def update_strategies(server: Server) -> None:
    server.create(NODES, *(node(name) for name in "abc"))
    limits: dict[str, dict[str, Any]] = {
        "two": {"maxUnavailable": 2},
        "half": {"maxUnavailable": "50%"},
        "surge": {"maxUnavailable": 0, "maxSurge": 1},
    }
    for name, limit in limits.items():
        agent = create_ready_daemon_set(server, name, updateStrategy={"type": "RollingUpdate", "rollingUpdate": limit})
        agent.change_template("v2")
        agent.note(name)
    manual = create_ready_daemon_set(server, "manual", updateStrategy={"type": "OnDelete"})
    manual.change_template("v2")
    manual.note("OnDelete")
    server.remove_pod(get_name(manual.list_pods()[1]))
    manual.note("OnDelete, after the pod on b is deleted")


@scenario(WITHOUT_RETRIES)
def restart_policy(server: Server) -> None:
    for policy in ("Never", "OnFailure", "Always"):
        server.note(policy, server.post(DAEMON_SETS, workload("DaemonSet", "agent", {"restartPolicy": policy})).code)
    never = {"spec": {"template": {"spec": {"restartPolicy": "Never"}}}}
    server.note("Never, in a patch", server.patch(f"{DAEMON_SETS}/agent", never).code)
