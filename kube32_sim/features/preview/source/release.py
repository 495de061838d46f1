"""Tell which release of kube32 another cluster or a file has."""

from kube32_sim.features.boards.releases import (
    Detection,
    detect_from_memory,
    detect_from_storage,
    detect_from_versions,
    list_unknown_versions,
)
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options import BASELINE
from kube32_sim.options.firmware import RELEASE_0_2
from kube32_sim.options.releases import RELEASES, find_server_firmware, parse_release


def detect_firmware(state: ClusterState) -> Detection | None:
    """Return the firmware that the best evidence shows, or None if nothing shows a release."""
    if state.server_profile and state.firmware is not BASELINE:
        return Detection(state.firmware, "the snapshot was saved with that firmware")
    if state.server_profile:  # Its boards report any version that a rollout has given them.
        return detect_from_storage(state.nodes) or detect_from_memory(state.nodes)
    if detection := _detect_from_server(state):
        return detection
    if detection := _detect_without_server_version(state) or detect_from_memory(state.nodes):
        return detection._replace(unknown_versions=list_unknown_versions(state.nodes))
    return None


def runs_real_release(state: ClusterState) -> bool:
    """Return whether the state comes from a release of kube32 itself, and not from a simulator of one."""
    return not state.server_profile and bool(_detect_from_server(state) or _detect_without_server_version(state))


def _detect_from_server(state: ClusterState) -> Detection | None:
    version = state.server_release or ""
    if (firmware := find_server_firmware(version)) is None:
        return None
    newer_release = None if parse_release(version) in RELEASES else version
    return Detection(firmware, f"the server runs kube32 {version}", newer_release)


def _detect_without_server_version(state: ClusterState) -> Detection | None:
    detection = detect_from_versions(state.nodes) or detect_from_storage(state.nodes)
    if detection is None and state.serves_stateful_sets:
        return Detection(RELEASE_0_2, "the server has StatefulSets")
    return detection
