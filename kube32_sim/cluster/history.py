"""Start the logs that tests assert on. `serve` needs none, so each begins when it is first asked for."""

import logging
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.cluster.assembly import Components

if TYPE_CHECKING:
    from kube32_sim.features.history.event_log import EventLog
    from kube32_sim.features.history.name_log import NameLog
    from kube32_sim.features.history.request_log import RequestLog


log = logging.getLogger("kube32_sim")


class History:
    """What a cluster remembers of its requests, warnings, Events and names."""

    def __init__(self, components: Components, *, strict: bool, template: History | None) -> None:
        self._components = components
        self._registry = components.api.registry
        self._strict = strict
        self._template = template
        self._is_new_store = not self._registry.store.count(NAMESPACES)
        self._request_log: RequestLog | None = None
        self._event_log: EventLog | None = None
        self._name_log: NameLog | None = None

    def log_requests(self) -> RequestLog:
        """Return the log of clients' requests."""
        from kube32_sim.features.history.request_log import RequestLog

        if self._request_log is None:
            self._request_log = RequestLog(self._registry.table, self._registry.clock, self.log_names())
            self._components.handler.observer = self._request_log
            self._components.simulation.runtime.on_warning = self._request_log.add_warning
        return self._request_log

    def log_events(self) -> EventLog:
        """Return the log of the Events that the server has expired or dropped."""
        from kube32_sim.features.history.event_log import EventLog

        if self._event_log is None:
            self._event_log = EventLog(self._registry.store, strict=self._strict)
        return self._event_log

    def log_names(self) -> NameLog:
        """Return the log of the names that the cluster has seen."""
        from kube32_sim.features.history.name_log import NameLog

        if self._name_log is None:
            inherited = self._template.log_names() if self._template else None
            self._name_log = NameLog(self._registry.store, inherited, is_new_store=self._is_new_store)
        return self._name_log

    def warn(self, subject: str, text: str) -> None:
        """Log a warning about a call such as `advance`. Under pytest, it also appears in the summary."""
        log.warning("%s: %s", subject, text)
        if self._request_log is not None:
            self._request_log.add_warning(subject, text)
