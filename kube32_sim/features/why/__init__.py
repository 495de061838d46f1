"""Explain a pod's placement or deletion as a chain of causes."""

from kube32_sim.features.why.causal_chain import CausalLink, build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex

__all__ = ["CausalLink", "JournalIndex", "build_causal_chain"]
