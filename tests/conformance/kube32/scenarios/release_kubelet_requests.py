"""The requests that the kubelet of release 0.2 sends."""

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import JSON, Response
from tests.conformance.kube32.objects import NODES, PODS, get_condition, node, pod, pod_status
from tests.conformance.kube32.scenario import SINCE_0_2, STRICT_ONLY, scenario
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server

OTHER_UID = "00000000-0000-4000-8000-000000000000"
READY = pod_status("ready", "192.0.2.1")


def start_pod(server: Server, name: str = "p", **metadata: object) -> str:
    """Create a pod on node `a`, and return its UID."""
    server.create(PODS, pod(name, metadata=metadata, nodeName="a"))
    return server.get_pod(name)["metadata"]["uid"]


def report(server: Server, query: str, metadata: JsonObject) -> Response:
    return server.patch(f"{PODS}/p/status?{query}", {"metadata": metadata, "status": READY}, JSON)


def confirm_stop(server: Server, name: str, node_name: str, uid: str) -> Response:
    return server.delete(f"{PODS}/{name}?gracePeriodSeconds=0&nodeName={node_name}", {"preconditions": {"uid": uid}})


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def status_reports(server: Server) -> None:
    server.create(NODES, node())
    uid = start_pod(server)
    server.note("another node", report(server, "nodeName=b", {"uid": uid}).code)
    server.note("another UID", report(server, "nodeName=a", {"uid": OTHER_UID}).code)
    server.note("sent to the pod itself", server.patch(f"{PODS}/p", {"status": READY}, JSON).code)
    server.note("phase after those", server.get_pod("p")["status"]["phase"])
    accepted = report(server, "nodeName=a", {"uid": uid, "annotations": {"kube32.io/needs": "display"}})
    server.note("its own node and UID", [accepted.code, accepted["status.phase"]])


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2, modes=STRICT_ONLY)
def limits_of_a_report(server: Server) -> None:
    server.create(NODES, node())
    start_pod(server)
    server.note("with a label", report(server, "nodeName=a", {"labels": {"key": "value"}}).code)
    server.note("with an annotation", report(server, "nodeName=a", {"annotations": {"key": "value"}}).code)
    conditions = report(server, "nodeName=a", {})["status.conditions"]
    server.note("dated conditions", [each["type"] for each in conditions if each.get("lastTransitionTime")])
    since = get_condition(server.get_pod("p"), "Ready")["lastTransitionTime"]
    server.wait(1.1)
    server.note(
        "a repeat keeps the time", get_condition(report(server, "", {}).body, "Ready")["lastTransitionTime"] == since
    )


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def final_deletion(server: Server) -> None:
    server.create(NODES, node())
    uid = start_pod(server)
    server.note("before anyone has deleted the pod", confirm_stop(server, "p", "a", uid).code)
    server.delete(f"{PODS}/p")
    server.delete(f"{PODS}/p")
    server.note("the pod after two graceful deletions", server.get(f"{PODS}/p").code)
    server.note("another node", confirm_stop(server, "p", "b", uid).code)
    server.note("another UID", confirm_stop(server, "p", "a", OTHER_UID).code)
    server.note("without a UID", server.delete(f"{PODS}/p?gracePeriodSeconds=0&nodeName=a").code)
    server.note("its own node and UID", confirm_stop(server, "p", "a", uid).code)
    server.note("the pod afterwards", server.get(f"{PODS}/p").code)

    uid = start_pod(server, "held", finalizers=["example.com/hold"])
    server.report("held", "ready")
    server.delete(f"{PODS}/held")
    confirm_stop(server, "held", "a", uid)
    held = server.get(f"{PODS}/held")
    server.note(
        "a held pod", [held["status.phase"], held["status.reason"], held["metadata.deletionGracePeriodSeconds"]]
    )
    server.patch(f"{PODS}/held", {"metadata": {"finalizers": None}})
    server.note("without its finalizer", server.get(f"{PODS}/held").code)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def small_responses(server: Server) -> None:
    minimal = {"Prefer": "return=minimal"}
    annotated = {"metadata": {"annotations": {"kube32.io/wanted": "yes", "kube32.io/other": "no"}}}
    for label, response in {
        "create": server.send("POST", NODES, node(), headers=minimal),
        "patch": server.send("PATCH", f"{NODES}/a", annotated, headers=minimal),
        "a failure": server.send("POST", NODES, node(), headers=minimal),
        "a read": server.send("GET", f"{NODES}/a", headers=minimal),
    }.items():
        server.note(label, [response.code, response["kind"], response.headers["Preference-Applied"]])
    for key in ("kube32.io/wanted", "kube32.io/missing"):
        server.note(key, server.get(f"{NODES}/a?kube32Annotation={key}").body)
    server.note("an empty key", server.get(f"{NODES}/a?kube32Annotation=").code)
    server.note("a missing node", server.get(f"{NODES}/b?kube32Annotation=key").code)
