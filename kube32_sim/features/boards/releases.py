"""Tell from Nodes which release of kube32 their cluster has."""

from collections.abc import Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    CONTROL_PLANE_LABEL,
    MEMORY_FREE_ANNOTATION,
    get_simulated_node_type,
    list_constant_resources,
)
from kube32_sim.apis.kube32 import FIRMWARE_VERSION
from kube32_sim.apis.kube32.local_claims import STORAGE_MEDIUM
from kube32_sim.options import Firmware
from kube32_sim.options.firmware import RELEASE_0_1, RELEASE_0_2
from kube32_sim.options.releases import RELEASES, Release, parse_release


class Detection(NamedTuple):
    """The firmware that comes closest to a cluster's.

    Attributes:
        firmware: That firmware.
        reason: The evidence for it.
        newer_release: The server's release, if no firmware imitates it.
        unknown_versions: What the deciding boards report, if that is either a newer release or a user's own build.
    """

    firmware: Firmware
    reason: str
    newer_release: str | None = None
    unknown_versions: tuple[str, ...] = ()


def detect_from_nodes(nodes: Sequence[JsonObject]) -> Detection | None:
    """Return the firmware that the best evidence shows, or None if nothing shows a release."""
    # A rollout can give a simulated board any version, and changes none of its rules.
    real = [node for node in nodes if not get_simulated_node_type(node)]
    return detect_from_versions(real) or detect_from_storage(nodes) or detect_from_memory(nodes)


def detect_from_versions(nodes: Sequence[JsonObject]) -> Detection | None:
    """Follow the control plane, whose release decides the rules.

    Without one, follow the oldest board, because users upgrade the workers first. An unknown version shows nothing,
    since a user's own build can have any.
    """
    released = [node for node in nodes if _get_release(node) in RELEASES]
    if not released:
        return None
    oldest = min(_select_deciding(released), key=_get_release)
    return Detection(RELEASES[_get_release(oldest)], f"node {get_name(oldest)} runs kube32 {_get_version(oldest)}")


def detect_from_storage(nodes: Sequence[JsonObject]) -> Detection | None:
    """Recognize 0.2 whatever its version says. A build from a source archive reports `unknown`."""
    node = next((node for node in nodes if STORAGE_MEDIUM in get_annotations(node)), None)
    if node is None:
        return None
    return Detection(RELEASE_0_2, f"node {get_name(node)} has the annotation {STORAGE_MEDIUM}")


def detect_from_memory(nodes: Sequence[JsonObject]) -> Detection | None:
    """Recognize a release by the way in which all of them report memory, and take it for the oldest."""
    node = next(filter(list_constant_resources, nodes), None)
    if node is None:
        return None
    return Detection(RELEASE_0_1, f"node {get_name(node)} has the annotation {MEMORY_FREE_ANNOTATION}")


def list_unknown_versions(nodes: Sequence[JsonObject]) -> tuple[str, ...]:
    """Return the versions of the deciding boards, if all of them are past the newest known release."""
    deciding = _select_deciding(list(filter(_get_version, nodes)))
    if any(_get_release(node) <= max(RELEASES) for node in deciding):
        return ()
    return tuple(sorted(set(map(_get_version, deciding))))


def _select_deciding(boards: list[JsonObject]) -> list[JsonObject]:
    """Return the control planes among the boards, or else all of them."""
    return [node for node in boards if CONTROL_PLANE_LABEL in get_labels(node)] or boards


def _get_version(node: JsonObject) -> str:
    return str(get_annotations(node).get(FIRMWARE_VERSION, ""))


def _get_release(node: JsonObject) -> Release:
    return parse_release(_get_version(node))
