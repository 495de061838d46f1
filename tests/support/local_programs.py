"""Build pods that run as local programs, and inspect their processes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.types import JsonObject

IMAGE = "example.com/local:1"
# Prints the IDs of itself, a child, and a daemon that has left both its parent and its session.
FAMILY = "sleep 600 & child=$!; daemon=$(setsid sh -c 'sleep 600 >/dev/null 2>&1 & echo $!'); echo $$$$ $child $daemon"


def build_local_pod(script: str, *, name: str = "p", container: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Return a pod that runs a script in the host's shell, and is not restarted unless `spec` says so."""
    main = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **(container or {})}
    spec = {"restartPolicy": "Never", "containers": [main], **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def is_alive(process: str) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False
