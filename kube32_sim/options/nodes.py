"""Node types and counts, and the kubelet settings that the options select."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from kube32_sim.options.errors import OptionError, format_invalid_value
from kube32_sim.options.firmware import BASELINE, Firmware
from kube32_sim.options.parsers import is_number

DEFAULT_PROFILE = "kube32"  # also the profile of files that do not name one
PROFILES = (DEFAULT_PROFILE, "kubernetes")

ADDED_BOARDS = ("esp-mosaico", "atoms3r-cam")
"""The boards that users may have defined in a board file before they were built in. Such a definition still applies."""

BOARDS = (
    "generic",
    "cardputer",
    "atoms3-lite",
    "s31-coreboard",
    "esp32",
    "esp32-s3",
    "esp32-s3-psram8",
    "esp32-c3",
    "esp32-c6",
    *ADDED_BOARDS,  # Append new boards to these. A board's position determines the IP addresses of its nodes.
    "linux",
)
"""Names of the built-in node types. The boards are defined in `kubelet/boards.toml`."""

LINUX = "linux"  # the only node type that is not a board

DEFAULT_NODE_COUNT = 2
DEFAULT_BOARD = "generic"
DEFAULT_WORKER_BOARD = "cardputer"
NODE_PREFIX = "esp32-node-"
MAX_BOARDS = 32768  # limited by pod subnets
MAX_BOARDS_PER_TYPE = 3276  # in a mixed cluster; changing it would change the addresses of stored nodes
MAX_LINUX_NODES = 16384  # limited by pod subnets

RENEWALS_PER_LEASE = 3


def read_board_file(path: Path | None) -> dict[str, Any]:
    """Return the tables of a `--board-file`, keyed by type name. `kubelet/node_types.py` validates their fields."""
    if path is None:
        return {}
    import tomllib

    from kube32_sim.apimachinery.inputs.text import InputError, read_text

    try:
        tables = tomllib.loads(read_text(Path(path)))
    except InputError as error:
        raise OptionError(f"--board-file {path}: {error}") from None
    except (ValueError, RecursionError) as error:
        raise OptionError(f"--board-file {path}: not valid TOML: {error}") from None
    for name in tables:
        if name in BOARDS and name not in ADDED_BOARDS:
            raise OptionError(f"--board-file {path}: {name} is a built-in type; choose another name")
        if not re.fullmatch("[a-z0-9]([-a-z0-9]{0,48}[a-z0-9])?", name):
            raise OptionError(
                f"--board-file {path}: type name {name!r} must be at most 50 lowercase letters, digits and dashes, "
                "and must start and end with a letter or digit"
            )
    return tables


def parse_board_counts(text: str) -> dict[str, int]:
    """Parse a list such as `esp32-s3=20,esp32-c3=5` into counts by node type."""
    counts: dict[str, int] = {}
    for word in text.split(","):
        kind, equals, number = (part.strip() for part in word.partition("="))
        if not equals:
            reason = "must be a number or a list such as esp32-s3=20,esp32-c3=5, or the path of an existing file"
            raise OptionError(format_invalid_value("--nodes", text, reason))
        if kind in counts:
            raise OptionError(format_invalid_value("--nodes", text, f"{kind} must be listed only once"))
        if not is_number(number):
            raise OptionError(format_invalid_value("--nodes", text, f"the {kind} count must be a non-negative integer"))
        counts[kind] = int(number)
    return counts


def parse_node_count(nodes: int | str | Path | None) -> int | str:
    """Convert a numeric string to an integer, None to the default and a file to 0. Return other values unchanged."""
    if nodes is None:
        return DEFAULT_NODE_COUNT
    if isinstance(nodes, Path):
        return 0
    return int(nodes) if isinstance(nodes, str) and is_number(nodes.strip().removeprefix("-")) else nodes


def get_default_node_type(profile: str | None) -> str:
    """Return the default of `--board` for a profile."""
    return LINUX if profile == "kubernetes" else DEFAULT_BOARD


@dataclass(frozen=True, slots=True)
class HeartbeatConfig:
    """A node's Lease duration, Lease renewal interval, and interval for reporting an unchanged status, in seconds."""

    lease_seconds: int = 15
    report_interval: float = 10.0
    renew_interval: float = 5.0


class KubeletRules(NamedTuple):
    """Kubelet behavior that differs between profiles.

    Attributes:
        loads_modules: A board fails pods whose Wasm module is missing or invalid, and counts the runtime's memory.
        writes_sparse_status: A board leaves out the fields of its Node and its pods that a real one does not write.
        firmware: What a board runs.
        waits_for_volumes: Pods on Linux nodes wait for the sources of their volumes.
        survives_power_loss: A Linux node restarts its containers after a power loss, instead of deleting its pods.
        checks_placement: A Linux node also checks CPU, ephemeral storage, the pod limit, node affinity and host ports.
        node_ttl: The TTL annotation with which a node registers, which saves the `ttl` controller a write per node.
        pod_start_latency: Seconds from a pod's arrival on a node until its first container can start.
        pod_stop_latency: Seconds from the end of a deleted pod's last container until a Linux node removes the pod.
            On a board, they count from the deletion.
        reports_progress: Intermediate pod statuses and Normal events are written. Only a preview omits them.
        running_images: Set in a preview of real boards, to the images that they are known to load. Such a board then
            fails a module if the evidence rules it out, even without `loads_modules`, and trusts what its Node lists.
    """

    loads_modules: bool = False
    writes_sparse_status: bool = False
    firmware: Firmware = BASELINE
    waits_for_volumes: bool = False
    survives_power_loss: bool = False
    checks_placement: bool = False
    node_ttl: int | None = None
    pod_start_latency: float = 0.5
    pod_stop_latency: float = 0.5
    reports_progress: bool = True
    running_images: frozenset[str] | None = None


DEFAULT_KUBELET_RULES = KubeletRules()
KUBELET_RULES_BY_PROFILE = {
    DEFAULT_PROFILE: DEFAULT_KUBELET_RULES,
    "kubernetes": KubeletRules(waits_for_volumes=True, survives_power_loss=True, checks_placement=True),
}
