"""Convert references, pods and causal links to the fields of an Explanation."""

from collections.abc import Sequence
from typing import Any

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import ObjectRef
from kube32_sim.features.why.causal_chain import CausalLink


def serialize_ref(reference: ObjectRef, *, with_kind: bool) -> JsonObject:
    fields = {"namespace": reference.namespace, "name": reference.name, "uid": reference.uid}
    if with_kind:
        fields = {"kind": reference.kind, **fields}
    return {name: value for name, value in fields.items() if value}


def serialize_pod(pod_ref: ObjectRef, pod: JsonObject | None) -> JsonObject:
    state: JsonObject = {"namespace": pod_ref.namespace, "name": pod_ref.name, "uid": pod_ref.uid}
    if pod is None:
        return {**state, "gone": True}
    state["phase"] = pod.get("status", {}).get("phase", "")
    if pod["spec"].get("nodeName"):
        state["node"] = pod["spec"]["nodeName"]
    if "deletionTimestamp" in pod["metadata"]:
        state["deletionTimestamp"] = pod["metadata"]["deletionTimestamp"]
    return state


def summarize_pod(pod: JsonObject | None, links: Sequence[CausalLink]) -> str:
    if pod is None:
        node = next((link.node for link in reversed(links) if link.node and link.about.kind == "Pod"), "")
        return f"deleted; last bound to {node}" if node else "deleted"
    node = pod["spec"].get("nodeName", "")
    phase = pod.get("status", {}).get("phase", "Pending")
    location = f"on {node}" if node else "without a node"
    if "deletionTimestamp" in pod["metadata"]:
        return f"being deleted, {phase} {location}"
    return f"{phase} {location}"


def serialize_link(link: CausalLink) -> JsonObject:
    pod_ref = {key: value for key, value in link.about._asdict().items() if value and key != "revision"}
    fields: dict[str, Any] = {
        "time": format_rfc3339_micro(link.at),
        "revision": str(link.revision or ""),
        "actor": link.actor,
        "manager": link.manager,
        "reason": link.reason,
        "message": link.message,
        "about": pod_ref,
        "node": link.node,
        "because": list(link.cause_indexes),
        "source": link.source,
        "count": link.repeated_at and len(link.repeated_at) + 1,
        "firstTime": link.repeated_at and format_rfc3339_micro(link.repeated_at[0]),
        "collapsed": link.is_collapsed,
    }
    return {key: value for key, value in fields.items() if value}
