"""Derive node and pod IP addresses from node names, so that kubelets need no central allocator.

Nodes use 172.16.0.0/16. Each node gets a /24 for pods, from 10.128.0.0/9 for boards and 100.64.0.0/10 for Linux nodes.
Names such as `esp32-s3-0` map to a separate range for each node type. Other name prefixes start at a hashed offset, so
their ranges can collide.
"""

import zlib
from collections.abc import Container

from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.options import BOARDS, LINUX, NODE_PREFIX
from kube32_sim.options.nodes import ADDED_BOARDS, MAX_BOARDS_PER_TYPE

BOARD_CIDR_COUNT = 32768  # /24 subnets in 10.128.0.0/9
MACHINE_CIDR_COUNT = 16384  # /24 subnets in 100.64.0.0/10
POD_ADDRESSES_PER_NODE = 254

_NODE_IP_COUNT = 256 * 250  # the addresses that `format_node_ip` can return
_BOARD_PREFIXES = [NODE_PREFIX, *(f"{name}-" for name in BOARDS if name != LINUX)]


def derive_node_ip(name: str, node_type: NodeType) -> str:
    """Return the address of a simulated node."""
    # A node may have been named after a type before that was built in. It must keep the address that it had then.
    named_type = name.rstrip("0123456789").removesuffix("-")
    is_namesake = named_type in ADDED_BOARDS and (named_type != node_type.name or bool(node_type.definition))
    return format_node_ip(compute_node_cidr_index(name, hashed=is_namesake))


def compute_node_cidr_index(name: str, *, linux: bool = False, hashed: bool = False) -> int:
    """Return a node's subnet index: 0 to 32767 for boards, and the next 16384 values for Linux nodes.

    Board types for which the first range has no room follow the Linux nodes.
    A node named `linux-N` counts as a Linux node even if `linux` is false.
    With `hashed`, a board does not get the range of the type that its name starts with.
    """
    prefix = name.rstrip("0123456789")
    number = int(name[len(prefix) :][-9:] or 0)
    if prefix == f"{LINUX}-":
        return BOARD_CIDR_COUNT + number % MACHINE_CIDR_COUNT
    if linux:
        return BOARD_CIDR_COUNT + (zlib.crc32(prefix.encode()) + number) % MACHINE_CIDR_COUNT
    if prefix in _BOARD_PREFIXES and not hashed:
        first = _BOARD_PREFIXES.index(prefix) * MAX_BOARDS_PER_TYPE
        if first + MAX_BOARDS_PER_TYPE > BOARD_CIDR_COUNT:
            # Skip the Linux nodes, and one more range, because the last one before them is incomplete.
            return (first + MACHINE_CIDR_COUNT + MAX_BOARDS_PER_TYPE + number) % _NODE_IP_COUNT
        # The default names count from 1, as in `esp32-node-01`, and the others from 0.
        return (first + number - (prefix == NODE_PREFIX)) % BOARD_CIDR_COUNT
    return (zlib.crc32(prefix.encode()) + number) % BOARD_CIDR_COUNT


def format_node_ip(cidr_index: int) -> str:
    return f"172.16.{cidr_index // 250}.{cidr_index % 250 + 1}"


def format_pod_cidr(cidr_index: int) -> str:
    if cidr_index >= BOARD_CIDR_COUNT:
        machine = cidr_index - BOARD_CIDR_COUNT
        return f"100.{64 + machine // 256}.{machine % 256}.0/24"
    return f"10.{128 + cidr_index // 256}.{cidr_index % 256}.0/24"


def allocate_pod_ip(cidr_index: int, in_use: Container[str]) -> str:
    """Return the lowest free address in a node's pod subnet, or "" if all are in use."""
    prefix = format_pod_cidr(cidr_index).removesuffix("0/24")
    free = (f"{prefix}{host}" for host in range(1, POD_ADDRESSES_PER_NODE + 1))
    return next((address for address in free if address not in in_use), "")


def format_exhaustion_message(cidr_index: int) -> str:
    """Return the kubelet's message for a pod that gets no address, as it reads with the host-local IPAM plugin."""
    prefix = format_pod_cidr(cidr_index).removesuffix("0/24")
    return (
        "Failed to create pod sandbox: failed to setup network for sandbox: failed to allocate for range 0: "
        f"no IP addresses available in range set: {prefix}1-{prefix}{POD_ADDRESSES_PER_NODE}"
    )
