"""Read the input of `kube32-sim preview`."""

import argparse
import os
import re
from collections.abc import Sequence
from dataclasses import replace

from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.apis.core.node_state import get_runs_as
from kube32_sim.client.kubeconfig import find_access
from kube32_sim.client.manifests import Manifest, read_manifests
from kube32_sim.client.references import DEFAULT_NAMESPACE
from kube32_sim.features.boards.releases import Detection
from kube32_sim.features.preview.scheduling.profiles import choose_preview_profile, detect_profile, find_strict_conflict
from kube32_sim.features.preview.source.reading import add_board_types, assume_pod_limits, read_cluster, read_file
from kube32_sim.features.preview.source.release import detect_firmware
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.options import OptionError, ServeOptions, get_firmware
from kube32_sim.options.nodes import LINUX
from kube32_sim.options.profiles import ProfileChoice, choose_profile
from kube32_sim.options.releases import NEWEST_FIRMWARE

STARTUP_SECONDS = 2.0  # simulated, until new nodes accept pods
_NODE_COUNTS = re.compile(r"-?\d+|[^/]*=[^/]*")


async def read_input(parsed: argparse.Namespace) -> tuple[ClusterState, list[Manifest]]:
    """Return the cluster's state and the manifests, and fill in the profile, firmware and namespace of `parsed`."""
    config = None
    if parsed.scheduler_config is not None:
        parsed.profile = "kubernetes"
        config = ServeOptions(scheduler_config=parsed.scheduler_config).scheduler_config
    _check_board_options(parsed, choose_profile(parsed.profile))
    if parsed.nodes:
        parsed.namespace = parsed.namespace or DEFAULT_NAMESPACE
        manifests = read_manifests(parsed.filename, parsed.namespace)
        state = await _create_empty_cluster(parsed, manifests) if _is_count(parsed.nodes) else read_file(parsed.nodes)
    else:
        access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
        parsed.namespace = parsed.namespace or access.namespace or DEFAULT_NAMESPACE
        manifests = read_manifests(parsed.filename, parsed.namespace)
        state = await read_cluster(
            access,
            manifests,
            displaces_pods=bool(parsed.drain or parsed.survive),
            strict=parsed.strict,
            has_profile=bool(parsed.profile),
        )
    if parsed.board_file is not None:
        state = add_board_types(state, parsed.board_file)
    # Detect the release first, because completing a Node overwrites its version.
    detection = None if state.is_live and state.server_profile else detect_firmware(state)
    # The Nodes of a running simulator and of its snapshots already have kubelets.
    if not state.is_live and not state.server_profile and any(get_runs_as(node) is not None for node in state.nodes):
        from kube32_sim.features.preview.source.described_nodes import complete_nodes

        firmware = detection.firmware if detection and not parsed.firmware else get_firmware(parsed.firmware)
        state = complete_nodes(state, parsed.nodes, firmware)
    state.warnings.add(Kind.OTHER_CONTROLLERS, state.server_options.get("controllers") or ())
    parsed.profile = parsed.profile or _choose_scheduler(state)
    profile = choose_preview_profile(state, parsed.profile)
    _check_board_options(parsed, profile, state.server_profile)
    parsed.firmware = parsed.firmware or _choose_firmware(profile, state, detection)
    if config is None and parsed.profile == "kubernetes" and "scheduler_config" in state.server_options:
        config = ServeOptions(scheduler_config=state.server_options["scheduler_config"]).scheduler_config
    if parsed.nodes and parsed.profile == "kubernetes":
        state = assume_pod_limits(state)
    return replace(state, scheduler_config=config), manifests


def _check_board_options(parsed: argparse.Namespace, *profiles: ProfileChoice | None) -> None:
    if parsed.strict and (conflict := find_strict_conflict(*profiles)):
        raise OptionError(f"--strict {conflict}")
    effect = "selects a version of kube32"
    if parsed.firmware and (conflict := find_strict_conflict(*profiles, effect=effect)):
        raise OptionError(f"--firmware {conflict}")


def _choose_scheduler(state: ClusterState) -> str:
    """Return the scheduler of a running simulator. For another source, choose one, and print that choice."""
    server = state.server_profile
    if server and state.is_live:
        return server.scheduler
    scheduler, reason = detect_profile(state.nodes)
    if server and server.overrides_scheduler:
        scheduler, reason = server.scheduler, "the snapshot was saved with that scheduler"
    print_stderr(f"Using --profile {scheduler} because {reason}")
    return scheduler


def _choose_firmware(profile: ProfileChoice, state: ClusterState, detection: Detection | None) -> str:
    """Return the detected firmware and print that choice, or else return the source's own."""
    if detection is None or not profile.get_traits(state.firmware).has_firmware:
        return state.firmware.name
    name = detection.firmware.name
    print_stderr(f"Using --firmware {name} because {detection.reason}")
    state.warnings.add(Kind.NEWER_RELEASE, detection.newer_release or (), known=name)
    newest = NEWEST_FIRMWARE.name
    remedy = "" if name == newest else f"; if that is a later release, pass --firmware {newest}"
    state.warnings.add(Kind.UNKNOWN_RELEASE, detection.unknown_versions, used=name, remedy=remedy)
    return name


def _is_count(nodes: str) -> bool:
    return _NODE_COUNTS.fullmatch(nodes) is not None and not os.path.isfile(nodes)


async def _create_empty_cluster(parsed: argparse.Namespace, manifests: Sequence[Manifest]) -> ClusterState:
    """Return the state of the cluster that `serve` starts with the same `--nodes` and `--profile`."""
    from kube32_sim.cluster.engine import Engine

    only_linux = {kind for _, kind in ServeOptions(nodes=parsed.nodes, board_file=parsed.board_file).boards} == {LINUX}
    system = "kubernetes" if only_linux else "kube32"
    profile = choose_profile(system if parsed.profile in (None, "kestrel") else parsed.profile, parsed.profile)
    cluster = Engine(
        nodes=parsed.nodes,
        profile=profile.system,
        scheduler_profile=profile.scheduler,
        firmware=parsed.firmware,
        board_file=parsed.board_file,
        clock="virtual",
    )
    async with cluster:
        await cluster.advance(STARTUP_SECONDS)
        state = await read_cluster(cluster.access, manifests)
    if not parsed.profile:
        reason = detect_profile(state.nodes)[1] if state.nodes else "it is the default, and the cluster has no nodes"
        print_stderr(f"Using --profile {profile.name} because {reason}")
    return replace(state, is_invented=True)
