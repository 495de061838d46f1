"""Select the rules that apply to a node."""

from __future__ import annotations

from kube32_sim.kubelet.board.admission import BoardLedger
from kube32_sim.kubelet.node.types import NodeType
from kube32_sim.kubelet.pods.admission import ResourceLedger


def create_ledger(node_type: NodeType, board_overhead: int = 0) -> ResourceLedger:
    return BoardLedger(node_type, board_overhead) if node_type.reports_free_resources else ResourceLedger(node_type)
