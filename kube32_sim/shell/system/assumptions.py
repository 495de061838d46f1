"""What a script takes for granted about an unknown image or server, so that it can continue."""

from typing import Literal

from kube32_sim.shell.errors import NotSimulated

AssumptionKind = Literal["variable", "directory", "shell", "account", "wget", "port", "headers"]

# A wrong assumption of these kinds can make a script fail here although it succeeds on a node. A missing feature of the
# shell would only make the real script fail too, and the name of an account rarely decides anything.
_MAY_CAUSE_FAILURE = ("variable", "directory")
_MAX_PER_KIND = 5  # This keeps messages short, and bounds the memory of a script that generates names.


class Assumptions:
    """The assumptions of one session. Each is a clause that can follow "assumes that".

    Attributes:
        by_kind: The first few assumptions of each kind, in the order in which they were made.
        suspect: The first assumption that could be the cause if the command fails, or "".
    """

    __slots__ = ("by_kind", "suspect")

    def __init__(self) -> None:
        self.by_kind: dict[AssumptionKind, list[str]] = {}
        self.suspect = ""

    def add(self, kind: AssumptionKind, clause: str) -> None:
        clauses = self.by_kind.setdefault(kind, [])
        if len(clauses) < _MAX_PER_KIND and clause not in clauses:
            clauses.append(clause)
        if kind in _MAY_CAUSE_FAILURE:
            self.add_suspect(clause)

    def add_suspect(self, clause: str) -> None:
        self.suspect = self.suspect or clause

    def create_error(self) -> NotSimulated:
        """Return the error that replaces the exit code of a command which has failed while there was a `suspect`."""
        return NotSimulated(f"it failed after assuming that {self.suspect}, which may be wrong")
