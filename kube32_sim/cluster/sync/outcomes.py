"""Decide whether a wait is futile, because its object has finished and no other code could replace it."""

from __future__ import annotations

import os
import re
import sys
import threading
from contextvars import ContextVar

from kube32_sim.apimachinery.group_resources import CHECKPOINTS, NODES
from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, list_running_containers
from kube32_sim.client import JOBS, PODS
from kube32_sim.client.references import Reference
from kube32_sim.cluster.sync.event_loop import THREAD_NAME
from kube32_sim.storage.interface import Store

CALLER_HAS_TASKS = ContextVar("caller_has_tasks", default=False)
"""Whether other tasks run in the event loop that awaits the current operation."""

# The wait conditions whose result is fixed once an object has finished. A function may depend on anything.
_FIXED_JOB_CONDITIONS = r"condition=.*|jsonpath=\W?\{\.status\.(conditions|completionTime)[^{]*"
_FIXED_UPSTREAM_JOB_CONDITIONS = r"condition=.*|jsonpath=\W?\{\.status\.[^{]*"  # kube32 keeps recounting the pods.
_FIXED_POD_CONDITIONS = (
    r"condition=(?!DisruptionTarget)\w+(=True)?|jsonpath=\W?\{\.status\.(phase|reason|(init)?containerStatuses)[^{]*"
)
_OWN_THREADS = (THREAD_NAME, "sqlite")
_OWNERS_WITH_NEW_NAMES = ("CronJob", "DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController")


def find_final_outcome(store: Store, profile: str | None, target: Reference, obj: JsonObject, condition: str) -> str:
    """Return an outcome such as `Complete` if the cluster itself will never change a condition's result, or else ""."""
    is_upstream = profile == "kubernetes"
    if target.resource == JOBS:
        fixed = _FIXED_UPSTREAM_JOB_CONDITIONS if is_upstream else _FIXED_JOB_CONDITIONS
        true = [entry["type"] for entry in get_conditions(obj) if entry.get("status") == "True"]
        outcome = next((name for name in ("Complete", "Failed") if name in true), "")
    elif target.resource == PODS and _has_stopped(obj) and (is_upstream or not _may_be_rescheduled(store, obj)):
        fixed = _FIXED_POD_CONDITIONS
        outcome = obj["status"]["phase"]
    else:
        return ""
    if not outcome or not re.fullmatch(fixed, condition, re.IGNORECASE):
        return ""
    owners = obj["metadata"].get("ownerReferences") or ()
    may_be_recreated = any(owner["kind"] not in _OWNERS_WITH_NEW_NAMES for owner in owners)
    may_be_removed = owners or "deletionTimestamp" in obj["metadata"] or "ttlSecondsAfterFinished" in obj["spec"]
    # In a wait for a whole type, the other objects may meet the condition once this one is gone.
    return "" if may_be_recreated or (may_be_removed and not target.name) else outcome


def _has_stopped(pod: JsonObject) -> bool:
    return is_finished(pod) and not list_running_containers(pod)


def _may_be_rescheduled(store: Store, pod: JsonObject) -> bool:
    """Return whether kube32 may start a finished pod again: its node is gone, or it may have failed during a move."""
    return store.get(NODES, pod["spec"].get("nodeName", "")) is None or any(store.list_unordered(CHECKPOINTS))


def has_concurrent_code(old_threads: set[threading.Thread]) -> bool:
    """Return whether a task, a child process or a thread other than `old_threads` runs beside the waiting code."""
    return _has_task_or_thread(old_threads) or _has_child_process()


class CodeAtStart:
    """The threads and child processes that were running before a cluster started."""

    def __init__(self) -> None:
        self.threads = set(threading.enumerate())
        # On other systems, the check would slow down the start of every cluster, so all children count as new.
        self._pids = _list_pids() if sys.platform == "linux" and _has_child_process() else set()

    def has_newer_code(self) -> bool:
        """Return whether a task runs beside the waiting code, or a thread or child process that was started since."""
        return _has_task_or_thread(self.threads) or self._has_newer_process()

    def _has_newer_process(self) -> bool:
        if not self._pids:
            return _has_child_process()
        # An older child, such as the server of a session fixture, must not hide one that the test has started.
        return any(map(_has_child_process, _list_pids() - self._pids))


def _has_task_or_thread(ignored: set[threading.Thread]) -> bool:
    threads = set(threading.enumerate()) - ignored - {threading.main_thread()}
    # A pool names its threads after itself, with a number after an underscore.
    return CALLER_HAS_TASKS.get() or any(thread.name.partition("_")[0] not in _OWN_THREADS for thread in threads)


def _list_pids() -> set[int]:
    """Return the IDs of all processes on Linux, or none if /proc cannot be read."""
    try:
        return {int(name) for name in os.listdir("/proc") if name.isdigit()}
    except OSError:
        return set()


def _has_child_process(pid: int = 0) -> bool:
    """Return whether this process has a child with that ID, or any child if it is 0."""
    if sys.platform != "linux":  # Windows has no `os.waitid`, and macOS has it only from Python 3.13.
        import psutil

        return any(pid in (0, child.pid) for child in psutil.Process().children())
    try:
        # WNOWAIT leaves the exit code to its owner.
        os.waitid(os.P_PID if pid else os.P_ALL, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
