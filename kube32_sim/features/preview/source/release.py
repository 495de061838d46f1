"""Tell which release of kube32 another cluster or a file has."""

import re
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL, MEMORY_FREE_ANNOTATION, list_constant_resources
from kube32_sim.apis.kube32 import FIRMWARE_VERSION
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options import BASELINE, FIRMWARES, Firmware
from kube32_sim.options.firmware import RELEASE_0_1

_MAJOR_AND_MINOR = re.compile(r"v?(\d{1,9})\.(\d{1,9})(?!\d)")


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


def _parse_release(version: str) -> tuple[int, int]:
    """Return the major and minor number of a version such as `v0.2.0-dirty`, or (0, 0) if it has none."""
    match = _MAJOR_AND_MINOR.match(version)
    return (int(match[1]), int(match[2])) if match else (0, 0)


_RELEASES = {_parse_release(item.version): item for item in FIRMWARES.values() if item is not BASELINE}
NEWEST_FIRMWARE = _RELEASES[max(_RELEASES)]


def detect_firmware(state: ClusterState) -> Detection | None:
    """Return the firmware that the best evidence shows, or None if nothing shows a release."""
    if not state.server_profile:
        detection = _detect_real_release(state)
    elif state.firmware is not BASELINE:
        detection = Detection(state.firmware, "the snapshot was saved with that firmware")
    else:
        detection = None  # A simulated board reports any version that a rollout has given it.
    if detection is None and (node := next(filter(list_constant_resources, state.nodes), None)):
        reason = f"node {get_name(node)} has the annotation {MEMORY_FREE_ANNOTATION}"
        return Detection(RELEASE_0_1, reason, unknown_versions=_list_unknown_versions(state))
    return detection


def runs_real_release(state: ClusterState) -> bool:
    """Return whether the state comes from a release of kube32 itself, and not from a simulator of one."""
    return not state.server_profile and _detect_real_release(state) is not None


def _detect_real_release(state: ClusterState) -> Detection | None:
    return _detect_from_server(state.server_release or "") or _detect_from_nodes(state)


def _detect_from_server(version: str) -> Detection | None:
    release = _parse_release(version)
    reason = f"the server runs kube32 {version}"
    if release > max(_RELEASES):
        return Detection(NEWEST_FIRMWARE, reason, newer_release=version)
    return Detection(_RELEASES[release], reason) if release in _RELEASES else None


def _detect_from_nodes(state: ClusterState) -> Detection | None:
    """Follow the control plane, whose release decides the rules.

    Without one, follow the oldest board, because users upgrade the workers first. An unknown version shows nothing,
    since a user's own build can have any.
    """
    released = [node for node in state.nodes if _get_release(node) in _RELEASES]
    if not released:
        return None
    oldest = min(_select_deciding(released), key=_get_release)
    reason = f"node {get_name(oldest)} runs kube32 {_get_version(oldest)}"
    return Detection(_RELEASES[_get_release(oldest)], reason, unknown_versions=_list_unknown_versions(state))


def _list_unknown_versions(state: ClusterState) -> tuple[str, ...]:
    """Return the versions of the deciding boards, if all of them are past the newest known release."""
    deciding = _select_deciding(list(filter(_get_version, state.nodes)))
    if state.server_profile or any(_get_release(node) <= max(_RELEASES) for node in deciding):
        return ()
    return tuple(sorted(set(map(_get_version, deciding))))


def _select_deciding(boards: list[JsonObject]) -> list[JsonObject]:
    """Return the control planes among the boards, or else all of them."""
    return [node for node in boards if CONTROL_PLANE_LABEL in get_labels(node)] or boards


def _get_version(node: JsonObject) -> str:
    return str(get_annotations(node).get(FIRMWARE_VERSION, ""))


def _get_release(node: JsonObject) -> tuple[int, int]:
    return _parse_release(_get_version(node))
