"""Explain a pod's placement or deletion as a chain of causes."""

from kube32_sim.features.why.causal_chain import Link, causes_of
from kube32_sim.features.why.journal_index import JournalIndex

__all__ = ["JournalIndex", "Link", "causes_of"]
