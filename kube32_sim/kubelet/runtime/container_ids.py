"""Derive container IDs that record which source decided an attempt when it started.

The ID is in the pod's status, so a kubelet that resumes the pod after a restart or a snapshot load can tell which
ContainerBehavior the attempt follows. A behavior that was created later must not apply to it.
"""

import hashlib
import re
import zlib

from kube32_sim.version import PROVIDER

WASM_ID_PREFIX = "kube32://"
_SIMULATED_ID = re.compile(rf"(?:{re.escape(PROVIDER)}|{WASM_ID_PREFIX})[0-9a-f]{{64}}")
# Takes the place of a behavior's name in an imported container's ID. No real behavior can have this name.
_IMPORTED = "<imported>"


def compute_digest(*parts: str) -> str:
    return hashlib.sha256("/".join(parts).encode()).hexdigest()


def format_container_id(
    pod_uid: str, name: str, restart_count: int, *, prefix: str = PROVIDER, behavior: str = ""
) -> str:
    """Return the ID of an attempt. `behavior` is the name of the ContainerBehavior that it follows, if any."""
    digest = compute_digest(pod_uid, name, str(restart_count))
    if behavior:
        tag = _compute_tag(behavior)
        digest = digest[: -len(tag)] + tag
    return f"{prefix}{digest}"


def format_imported_id(pod_uid: str, name: str, prefix: str) -> str:
    """Return an ID for a container that was started elsewhere and whose status has none."""
    return format_container_id(pod_uid, name, 0, prefix=prefix, behavior=_IMPORTED)


def follows_behavior(container_id: str, behavior: str) -> bool:
    return container_id.endswith(_compute_tag(behavior))


def is_imported(container_id: str) -> bool:
    """Return whether an attempt was started by something other than a simulated kubelet, such as a real cluster."""
    return not _SIMULATED_ID.fullmatch(container_id) or follows_behavior(container_id, _IMPORTED)


def _compute_tag(behavior: str) -> str:
    return f"{zlib.crc32(behavior.encode()):08x}"
