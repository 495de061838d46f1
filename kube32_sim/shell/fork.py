"""Copy volumes, containers and running sessions."""

from __future__ import annotations

from copy import copy

from kube32_sim.shell.session import Session
from kube32_sim.shell.system.container import Container
from kube32_sim.shell.system.limits import Budget
from kube32_sim.shell.system.volumes import Copier


class Fork(Copier):
    """Copies the state of one cluster's scripts for another cluster, whose budget it is given.

    Each method returns the same copy when it is called again, so what was shared stays shared. Make all the copies
    without running a session in between. Copying costs little: a session is replayed from its history only when it
    next runs, within the slices of `Session.run`, and without repeating its output or its writes.
    """

    def __init__(self, budget: Budget) -> None:
        super().__init__(budget)
        self._containers: dict[Container, Container] = {}
        self._sessions: dict[Session, Session] = {}

    def copy_container(self, original: Container) -> Container:
        """Return the copy of a container and its volumes. It has only the sessions that are copied too."""
        if original not in self._containers:
            container = copy(original)
            container.budget = self.budget
            container.mounts = original.mounts.copy(self)
            container.sessions = {}
            container.pids = {}
            self.budget.steps = copy(original.budget.steps)
            self._containers[original] = container
        return self._containers[original]

    def copy_session(self, original: Session) -> Session:
        """Return the copy of a session and its container. The caller sets its `on_wake`, and runs it at `wake_time`.

        If the history was too long to keep, the copy has finished with the result `HistoryLost`.
        """
        if original not in self._sessions:
            container = self.copy_container(original.container)
            session = Session(
                container,
                original.command,
                original.started_at,
                is_main=original.is_main,
                has_input=original.has_input,
                has_terminal=original.has_terminal,
                max_burst_output=original.max_burst_output,
            )
            container.started_sessions = original.container.started_sessions
            container.pids.update((pid, session) for pid, owner in original.container.pids.items() if owner is original)
            session.continue_from(original, self)
            self._sessions[original] = session
        return self._sessions[original]
