"""Implement `kube32-sim kubelet`, which runs simulated nodes in a separate process."""

import argparse

from kube32_sim.apimachinery.types import Work
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain
from kube32_sim.cli.process import run_until_stopped
from kube32_sim.client.kubeconfig import find_servers
from kube32_sim.kubelet.node_types import load_node_types
from kube32_sim.options import (
    KUBELET_RULES_BY_PROFILE,
    OptionError,
    ServeOptions,
    format_choices,
    format_invalid_value,
    get_default_node_type,
    get_firmware,
)
from kube32_sim.options.nodes import LINUX, MAX_BOARDS, MAX_LINUX_NODES


def run(parsed: argparse.Namespace) -> int:
    """Run the kubelets until the process is stopped, and return the exit code."""
    run_all_kubelets = _build_kubelet_runner(parsed)
    run_until_stopped(run_all_kubelets)
    return 0


def _build_kubelet_runner(parsed: argparse.Namespace) -> Work:
    node_types = load_node_types(parsed.board_file)
    board = get_default_node_type(parsed.profile) if parsed.board is None else parsed.board
    if board not in node_types:
        raise OptionError(format_invalid_value("--board", board, format_choices(node_types)))
    if parsed.count < 1:
        raise OptionError(format_invalid_value("--count", parsed.count, "must be at least 1"))
    count: int = parsed.count
    limit = MAX_LINUX_NODES if board == LINUX else MAX_BOARDS
    if count > limit:
        raise OptionError(format_invalid_value("--count", count, f"must be at most {limit}, the limit on nodes"))
    names = [parsed.name] if count == 1 else [f"{parsed.name}-{number}" for number in range(count)]
    if any(map(validate_dns1123_subdomain, names)):
        raise OptionError(
            format_invalid_value("--name", parsed.name, "must be a lowercase RFC 1123 subdomain such as node-1")
        )
    options = ServeOptions(
        profile=parsed.profile,
        firmware=parsed.firmware,
        node_lease_duration_seconds=parsed.node_lease_duration_seconds,
        node_status_update_frequency=parsed.node_status_update_frequency,
        lease_interval=parsed.lease_interval,
    )
    rules = KUBELET_RULES_BY_PROFILE[options.profile_choice.system]._replace(firmware=get_firmware(parsed.firmware))
    servers = find_servers(parsed.server, parsed.kubeconfig, context=parsed.context)

    async def run_all_kubelets() -> None:
        # This import is slow, so it waits until signals are handled.
        from kube32_sim.kubelet.process import run_kubelets

        await run_kubelets(
            servers,
            names,
            board,
            options.heartbeat,
            node_types,
            rules,
            allow_real_cluster=parsed.allow_real_cluster,
            takes_server_firmware=parsed.firmware is None and options.traits.has_firmware,
        )

    return run_all_kubelets
