"""Prevent a former leader from writing to a shared store.

The store holds the current leader's term, a unique string. A new leader writes its Lease inside `acquire_term`, which
stores the Lease and the term in one transaction. Writes inside `fence_writes` succeed only while the term is current.
Child tasks inherit both contexts. Single-process stores ignore them.
"""

from contextlib import AbstractContextManager
from contextvars import ContextVar

from kube32_sim.storage.interface import StoreUnavailableError

CURRENT_TERM: ContextVar[str] = ContextVar("current_term", default="")  # empty if writes are not fenced
ACQUIRING_TERM: ContextVar[str] = ContextVar("acquiring_term", default="")  # stored with the next write


class LeadershipLostError(StoreUnavailableError):
    """A write was rejected because another process has become the leader."""

    def __init__(self, term: str) -> None:
        super().__init__(f"this process is no longer the leader (its term was {term!r}); nothing was written")


def fence_writes(term: str) -> AbstractContextManager[object]:
    """Make etcd object writes in this context raise `LeadershipLostError` unless `term` is still current."""
    return CURRENT_TERM.set(term)


def acquire_term(term: str) -> AbstractContextManager[object]:
    """Store `term` as the current leader term, atomically with each create or update in this context.

    A new leader wraps its Lease write in this context.
    """
    return ACQUIRING_TERM.set(term)
