"""Explain a pod's placement or deletion as a chain of causes.

The chain links the entries of a journal of recent writes into a chain, using the `Cause` that controllers attach to
each action. `diagnosis.py` says why pods fail, for explanations, timeouts and pytest's report alike. For the same
three, `upcoming.py` asks the controllers and kubelets what is due next.
"""

from kube32_sim.features.why.causal_chain import CausalLink, build_causal_chain
from kube32_sim.features.why.journal_index import JournalIndex

__all__ = ["CausalLink", "JournalIndex", "build_causal_chain"]
