"""Give each in-memory cluster revisions of its own, so that it recognizes those of an earlier one.

A watch names only a revision, so nothing else can tell that its client has missed a restart. The first revision
therefore follows the time, and wraps around so that it stays small: a script on a board may keep it in 32 bits, and
clients use a number such as 99999999 for one that has not been reached.

Clusters that start in the same cycle share no revisions. For others, the chance that a given revision is mistaken is
the number of the new cluster's writes divided by `_CYCLE`.
"""

from dataclasses import dataclass

_REVISIONS_PER_SECOND = 100_000  # more than a cluster can write
_LOWEST_START = 10_000_000  # Clusters that start at 1, as on the virtual clock, stay below this.
_CYCLE = 70_000_000
_MAX_WRITES = 10_000_000  # assumed of an earlier cluster
_NEAR_FUTURE = 100_000  # A revision that is ahead by no more than this is our own, and has not been reached yet.


@dataclass(frozen=True)
class ForeignRevisions:
    """The revisions that belong to other clusters."""

    skipped: tuple[range, ...] = ()
    limit: int = 0
    """Clusters that started before the last wraparound are ahead of this one, but below this revision."""

    def skip(self, current: int, unix_time: float) -> tuple[int, ForeignRevisions]:
        """Return the revision from which a cluster that starts now continues, and what is foreign to that cluster."""
        lowest = max(current + 1, _LOWEST_START)
        start = lowest + (int(unix_time * _REVISIONS_PER_SECOND) - lowest) % _CYCLE
        return start, ForeignRevisions((*self.skipped, range(current + 1, start)), lowest + _CYCLE + _MAX_WRITES)

    def contains(self, revision: int, *, current: int) -> bool:
        is_far_ahead = current + _NEAR_FUTURE < revision < self.limit
        return is_far_ahead or any(revision in revisions for revisions in self.skipped)

    def subtract_from(self, revision: int) -> int:
        """Return what the current revision would be if none had been skipped."""
        return revision - sum(len(revisions) + 1 for revisions in self.skipped)
