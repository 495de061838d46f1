"""Build pods that run as local programs, and inspect their processes."""

from __future__ import annotations

import sys
from typing import Any

import psutil

from kube32_sim.apimachinery.types import JsonObject

IMAGE = "example.com/local:1"
# Only Linux lets a process adopt its orphans, so elsewhere a daemon is found only if it stays in the process group.
_SETSID = "setsid " if sys.platform == "linux" else ""
# Prints the IDs of itself, a child, and a daemon that has left its parent and, on Linux, its session.
FAMILY = f"sleep 600 & c=$!; daemon=$({_SETSID}sh -c 'sleep 600 >/dev/null 2>&1 & echo $!'); echo $$$$ $c $daemon"


def build_local_pod(script: str, *, name: str = "p", container: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Return a pod that runs a script in the host's shell, and is not restarted unless `spec` says so."""
    main = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **(container or {})}
    spec = {"restartPolicy": "Never", "containers": [main], **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def is_alive(process: str) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return psutil.Process(int(process)).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
