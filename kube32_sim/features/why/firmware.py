"""Say what a FirmwareRollout waits for, from the annotations with which a board takes part in it."""

from kube32_sim.apimachinery.meta import find_condition, get_annotations, get_name
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.kube32.strategy import get_rollout_digest, is_rollout_displaced, is_rollout_timed_out
from kube32_sim.apis.sim.annotations import FAULT, get_node_fault
from kube32_sim.options.releases import USE_RELEASE_0_2

KIND = "FirmwareRollout"
HANDSHAKE = 'follow "Firmware updates" in docs/how-to/external-kubelet.md'
RETRY = (
    "a failed rollout never continues; fix the cause, delete the FirmwareRollout and create it again, which skips the "
    "boards that already run the image"
)


def summarize(rollout: JsonObject) -> str:
    status = rollout.get("status") or {}
    if "phase" not in status:
        return "not started"
    total = pluralize(status.get("totalNodes", 0), "node")
    return f"{status['phase']}, {status.get('updatedNodes', 0)} of {total} updated"


def describe_missing_step(node: JsonObject, digest: str) -> str | None:
    """Return what a node has yet to do for an image, as words that can follow "to". None if it has confirmed it."""
    annotations = get_annotations(node)
    state = annotations.get(kube32.FIRMWARE_STATE)
    if annotations.get(kube32.FIRMWARE_FAILED) == digest:
        return f"remove {kube32.FIRMWARE_FAILED}, which says that image {digest[:12]} has failed there"
    if annotations.get(kube32.FIRMWARE_SHA256) != digest:
        running = annotations.get(kube32.FIRMWARE_SHA256)
        found = f"is {running[:12]}" if running else "is missing"
        return f"download image {digest[:12]}, and report its digest in {kube32.FIRMWARE_SHA256}, which {found}"
    if state != "Confirmed":
        return (
            f"confirm image {digest[:12]}, by setting {kube32.FIRMWARE_STATE} to Confirmed; it is {state or 'missing'}"
        )
    return None


def describe_wait(rollout: JsonObject, node: JsonObject) -> list[str]:
    """Describe the node that a rollout waits for, or at which it has failed."""
    name = get_name(node)
    step = describe_missing_step(node, get_rollout_digest(rollout))
    if step is None:
        return []
    lines = []
    if get_annotations(node).get(kube32.FIRMWARE_FAILED) != get_rollout_digest(rollout) or not has_failed(rollout):
        lines.append(f"the rollout {'waited' if has_failed(rollout) else 'is waiting'} for node {name} to {step}")
    if not is_node_ready(node):
        lines.append(f"node {name} is NotReady")
    progress = find_condition(node, kube32.FIRMWARE_CONDITION)
    if progress.get("reason") not in (None, "UpToDate"):
        lines.append(f"node {name} reports {progress['reason']}: {progress.get('message', '')}".removesuffix(": "))
    return lines


def has_told_node(rollout: JsonObject, node: JsonObject) -> bool:
    """Return whether a rollout has got as far as the update of the node that its status names."""
    status = rollout.get("status") or {}
    if status.get("phase") == "Blocked":
        return False
    annotations = get_annotations(node)
    digests = map(annotations.get, (kube32.FIRMWARE_TARGET, kube32.FIRMWARE_SHA256, kube32.FIRMWARE_FAILED))
    # A rollout with targets can fail at a node before its turn, and withdraws its instruction after a timeout.
    return "targets" not in status or get_rollout_digest(rollout) in digests or is_rollout_timed_out(rollout)


def is_held(rollout: JsonObject) -> bool:
    """Return whether a rollout is paused or blocked."""
    return (rollout.get("status") or {}).get("phase") in ("Paused", "Blocked")


def has_failed(rollout: JsonObject) -> bool:
    return (rollout.get("status") or {}).get("phase") == "Failed"


def find_hint(rollout: JsonObject, node: JsonObject | None, commands: Commands) -> str | None:
    """Return the remedy, if there is one.

    Args:
        node: The node that the rollout's status names, if the rollout has told it to update.
    """
    if is_rollout_displaced(rollout):
        return (
            "kube32 before 0.2 acts only on the oldest FirmwareRollout, even a finished one; delete the older ones, "
            f"then delete {get_name(rollout)} and create it again, because a failed rollout never continues; "
            f"{USE_RELEASE_0_2}"
        )
    if (rollout.get("status") or {}).get("phase") == "Paused":
        patch = ("patch", "firmwarerollout", get_name(rollout), "--type=merge", "-p", '{"spec":{"paused":false}}')
        return f"resume the rollout with `{commands.kubectl(*patch)}`"
    if is_held(rollout):
        return "a blocked rollout has no time limit, and continues by itself once the obstacle is gone"
    if node is not None and get_node_fault(node).kind == "bad-firmware":
        heal = commands.kubectl("annotate", "node", get_name(node), f"{FAULT}-")
        retry = ", and then delete the FirmwareRollout and create it again" if has_failed(rollout) else ""
        return (
            f"node {get_name(node)} has the injected fault bad-firmware, so it rolls back each new image; remove the "
            f"fault with `{heal}`{retry}"
        )
    if node is not None and kube32.FIRMWARE_SHA256 not in get_annotations(node):
        return (
            f"node {get_name(node)} reports no firmware, so it takes no part in rollouts; in its kubelet, {HANDSHAKE}"
        )
    return RETRY if has_failed(rollout) else None
