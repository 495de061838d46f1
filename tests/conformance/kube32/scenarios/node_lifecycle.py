"""Nodes whose Leases expire, and the eviction of their pods."""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    CONFIG_MAPS,
    DAEMON_SETS,
    DEPLOYMENTS,
    LEASES,
    NODES,
    PODS,
    READY,
    UNREACHABLE,
    config_map,
    get_condition,
    get_name,
    get_node,
    list_conditions,
    node,
    pod,
    workload,
)
from tests.conformance.kube32.scenario import scenario
from tests.conformance.kube32.server import NEVER, Server, Setup

type Milestone = Callable[[dict[str, JsonObject]], bool]

STEP = 5
"""Seconds between the stages of a failure. They are far apart, so that a busy machine cannot confuse them."""
QUICK_FAILURES = Setup(not_ready_timeout=STEP, eviction_timeout=2 * STEP)


def tolerate(seconds: int | None = None, **changes: Any) -> JsonObject:
    fields = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds, **changes}
    return {key: value for key, value in fields.items() if value is not None}


def has_taint(name: str, effect: str) -> Milestone:
    def is_tainted(found: dict[str, JsonObject]) -> bool:
        taints = pick(found[name], "spec.taints") or []
        return any(taint["key"] == UNREACHABLE and taint["effect"] == effect for taint in taints)

    return is_tainted


def is_unknown(name: str) -> Milestone:
    return lambda found: get_condition(found[name], "Ready").get("status") == "Unknown"


def has_left(name: str) -> Milestone:
    return lambda found: get_node(found.get(name, {})) != "a"


def describe_health(server: Server, name: str) -> JsonObject:
    found = server.get(f"{NODES}/{name}").body
    taints = [
        f"{taint['key']}:{taint['effect']}{' with timeAdded' if 'timeAdded' in taint else ''}"
        for taint in pick(found, "spec.taints") or []
    ]
    return {"conditions": list_conditions(found), "taints": taints}


def add_live_node(server: Server, name: str, **spec: Any) -> None:
    server.create(NODES, node(name, **spec))
    server.renew_lease(name, NEVER)


def send_last_heartbeat(server: Server, name: str, seconds: int | None = STEP) -> float:
    """Renew a Lease so that it expires soon, and return the time."""
    server.renew_lease(name, seconds)
    return server.now()


def wait_for_taint(server: Server, effect: str) -> None:
    assert server.wait_for(lambda: has_taint("a", effect)({"a": server.get(f"{NODES}/a").body}))


@scenario(Setup(reconcile_interval=None, not_ready_timeout=None, eviction_timeout=None))
def default_timings(server: Server) -> None:
    add_live_node(server, "a")
    server.create(PODS, pod("p"))
    server.report("p", "ready")
    since = send_last_heartbeat(server, "a", seconds=None)
    stages = {"Unknown": is_unknown("a"), "NoSchedule": has_taint("a", "NoSchedule")}
    server.note_times(stages | {"NoExecute": has_taint("a", "NoExecute")}, since=since, until=40, step=STEP)
    server.wait(since + 320 - server.now())
    server.note_times({"eviction": has_left("p")}, since=since, until=340, step=STEP)


@scenario(QUICK_FAILURES)
def lease_durations(server: Server) -> None:
    server.create(NODES, *(node(name) for name in ("short", "long", "unset", "no-lease")))
    server.create(NODES, node("never-ready", status={"conditions": [READY | {"status": "False"}]}))
    server.renew_lease("long", 2 * STEP)
    server.renew_lease("unset", None)
    since = send_last_heartbeat(server, "short")
    milestones = {}
    for name in ("short", "long", "unset", "no-lease", "never-ready"):
        milestones[f"{name} is Unknown"] = is_unknown(name)
        milestones[f"{name} has NoSchedule"] = has_taint(name, "NoSchedule")
        milestones[f"{name} has NoExecute"] = has_taint(name, "NoExecute")
    server.note_times(milestones, since=since, until=4 * STEP, step=STEP)
    server.note("an unreachable node", describe_health(server, "short"))
    server.patch(f"{NODES}/short", {"spec": {"taints": None}})
    server.wait(STEP)
    server.note("after its taints were removed", describe_health(server, "short"))


@scenario(QUICK_FAILURES)
def tolerations(server: Server) -> None:
    cases = {
        "default": [],
        "zero": [tolerate(0)],
        "negative": [tolerate(-5)],
        "short": [tolerate(STEP)],
        "forever": [tolerate()],
        "everything": [{"operator": "Exists"}],
        "any-effect": [tolerate(effect=None)],
        "any-key": [tolerate(STEP, key=None)],
        "equal": [tolerate(STEP, operator="Equal")],
        "other-value": [tolerate(STEP, operator="Equal", value="other")],
        "other-effect": [tolerate(effect="NoSchedule")],
        "not-ready": [tolerate(0, key="node.kubernetes.io/not-ready")],
        "long-then-short": [tolerate(300), tolerate(STEP)],
        "short-then-long": [tolerate(STEP), tolerate(300)],
        "forever-then-short": [tolerate(), tolerate(STEP)],
    }
    add_live_node(server, "a")
    for name, given in cases.items():
        stored = server.post(PODS, pod(name, tolerations=given))["spec.tolerations"]
        server.note(f"added to {name}", stored[len(given) :])
    since = send_last_heartbeat(server, "a")
    server.note_times({f"{name} leaves": has_left(name) for name in cases}, since=since, until=4 * STEP, step=STEP)


@scenario(QUICK_FAILURES)
def eviction(server: Server) -> None:
    add_live_node(server, "a")
    impatient = {"tolerations": [tolerate(STEP)]}
    names = ["running", "pending", "succeeded", "failed", "terminating"]
    server.create(PODS, pod("patient"), *(pod(name, tolerations=[tolerate(STEP)]) for name in names))
    server.create(DAEMON_SETS, workload("DaemonSet", "agent", impatient))
    server.create(DEPLOYMENTS, workload("Deployment", "web", impatient, replicas=1))
    server.settle()
    daemon, replica = (get_name(server.list_pods(app)[0]) for app in ("agent", "web"))
    for name in ("running", "terminating", "patient", daemon, replica):
        server.report(name, "ready")
    server.report("succeeded", "succeeded")
    server.report("failed", "failed")
    server.delete(f"{PODS}/terminating")
    milestones = {f"the {name} pod leaves": has_left(name) for name in names}
    milestones |= {"the daemon leaves": has_left(daemon), "the replica leaves": has_left(replica)}
    server.note_times(milestones, since=send_last_heartbeat(server, "a"), until=4 * STEP, step=STEP)

    evicted = server.get_pod("running")
    server.note("phase and reason", [pick(evicted, "status.phase"), pick(evicted, "status.reason")])
    server.note("fields of the status", sorted(evicted["status"]))
    server.note("conditions", list_conditions(evicted))
    server.note("the terminating pod", server.get(f"{PODS}/terminating").code)
    server.note("a pod that still tolerates the taint", list_conditions(server.get_pod("patient")))
    server.note("the replica keeps its name", [get_name(each) == replica for each in server.list_pods("web")])

    add_live_node(server, "b")
    server.note("new node", server.wait_for(lambda: get_node(server.get_pod("running"))))
    server.settle()
    moved = server.get_pod("running")
    server.note("status on the new node", [pick(moved, "status.reason"), *list_conditions(moved)])
    server.note("Events", server.list_events("running"))


@scenario(QUICK_FAILURES)
def recovery(server: Server) -> None:
    add_live_node(server, "a")
    server.create(PODS, pod("p", tolerations=[tolerate(2 * STEP)]))
    server.report("p", "ready")
    send_last_heartbeat(server, "a")
    wait_for_taint(server, "NoExecute")
    server.renew_lease("a", NEVER)
    server.wait(3 * STEP)
    server.note("after a renewal", describe_health(server, "a"))
    server.note("the pod", [get_node(server.get_pod("p")), pick(server.get_pod("p"), "status.phase")])
    server.patch(f"{NODES}/a", {"status": {"conditions": [READY]}})
    server.wait(STEP)
    server.note("after a report", describe_health(server, "a"))
    server.note("Events", server.list_events("a"))
    server.patch(f"{NODES}/a", {"status": {"conditions": [READY | {"status": "False"}]}})
    server.wait(3 * STEP)
    server.note("not ready, with a live Lease", describe_health(server, "a"))


@scenario(QUICK_FAILURES)
def report_without_renewal(server: Server) -> None:
    add_live_node(server, "a")
    send_last_heartbeat(server, "a")
    wait_for_taint(server, "NoExecute")
    server.patch(f"{NODES}/a", {"status": {"conditions": [READY]}})
    server.wait(STEP)
    server.note("the node", describe_health(server, "a"))
    server.note("a new pod's node", get_node(server.post(PODS, pod()).body))


@scenario(Setup(not_ready_timeout=STEP, eviction_timeout=2 * STEP, is_persistent=True))
def restart(server: Server) -> None:
    add_live_node(server, "a")
    server.create(PODS, pod("p", tolerations=[tolerate(6 * STEP)]))
    server.create(CONFIG_MAPS, config_map("kept"))
    add_live_node(server, "b")
    since = send_last_heartbeat(server, "a")
    wait_for_taint(server, "NoExecute")
    server.wait(STEP)
    server.renew_lease("b", STEP)
    server.wait(STEP - 2)
    server.stop()
    server.start()
    restarted = server.now()
    server.note("a ConfigMap", server.get(f"{CONFIG_MAPS}/kept").code)
    server.note("a Lease", server.get(f"{LEASES}/a").code)
    server.note("a pod's Events", server.list_events("p"))
    server.note_times({"a Ready node is Unknown": is_unknown("b")}, since=restarted, until=3 * STEP, step=STEP)
    server.note_times({"eviction": has_left("p")}, since=since, until=12 * STEP, step=STEP)
