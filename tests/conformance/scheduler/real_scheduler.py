"""Read the decisions of a running kube-scheduler from its log."""

import re

import orjson

from kube32_sim.apimachinery.types import JsonObject
from tests.support.real_control_plane import Component

# These settings do not change decisions. They give each pod one synchronous attempt.
FEATURE_GATES = "--feature-gates=SchedulerAsyncPreemption=false,SchedulerPopFromBackoffQ=false"
BACKOFF = {"podInitialBackoffSeconds": 3600, "podMaxBackoffSeconds": 3600}
LOG_LEVELS = "--vmodule=schedule_one=10,eventhandlers=4,preemption=2"


def read_result(scheduler: Component, key: str) -> JsonObject:
    """Wait for the end of a pod's scheduling attempt, and parse its result from the log."""
    endings = ("Successfully bound pod to node", "Updating pod condition and nominated node name")
    lines = scheduler.read_log_until(*(f'"{message}" pod="{key}"' for message in endings))

    def entries(message: str) -> list[JsonObject]:
        found = (re.findall(r'(\w+)=("(?:[^"\\]|\\.)*"|\d+)', line) for line in lines if f'"{message}' in line)
        return [{name: orjson.loads(value) for name, value in fields} for fields in found]

    if not (bound := entries(endings[0])):
        [failure] = entries("Unable to schedule pod") + entries("Error scheduling pod")
        result = {"outcome": "unschedulable", "feasible": [], "top": [], "message": failure["err"]}
        if victims := entries("Preemptor Pod preempted victim Pod"):
            keys = sorted(entry["victim"] for entry in victims)
            result |= {"outcome": "preempts", "top": [victims[0]["node"]], "victims": keys}
        return result
    totals = dict(sorted((entry["node"], entry["score"]) for entry in entries("Calculated node's final score")))
    if not totals:
        return {"outcome": "scheduled", "feasible": [bound[0]["node"]], "top": [bound[0]["node"]]}
    plugins: dict[str, list[int]] = {}
    for entry in sorted(entries("Plugin scored node for pod"), key=lambda entry: entry["node"]):
        plugins.setdefault(entry["plugin"], []).append(entry["score"])
    top = [name for name, total in totals.items() if total == max(totals.values())]
    return {"outcome": "scheduled", "feasible": [*totals], "top": top, "totals": [*totals.values()], "plugins": plugins}
