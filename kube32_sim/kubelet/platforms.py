"""Select the rules for a node. This is the only place where the kubelet asks whether a node is a board."""

from kube32_sim.kubelet.board.platform import BoardPlatform
from kube32_sim.kubelet.interface import Platform
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.options import DEFAULT_KUBELET_RULES, KubeletRules


def select_platform(node_type: NodeType, rules: KubeletRules = DEFAULT_KUBELET_RULES) -> Platform:
    """Return the platform of a node type, under a profile's kubelet rules."""
    if node_type.reports_free_resources:
        return BoardPlatform(node_type, rules)
    from kube32_sim.kubelet.linux.platform import LinuxPlatform

    return LinuxPlatform(node_type, rules)
