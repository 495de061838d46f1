"""Collect what an answer assumes, and merge it into few warnings."""

from __future__ import annotations

from collections import defaultdict

from kube32_sim.apimachinery.util.terminal import format_names

# A warning names up to this many webhooks or other components. That is more than for pods, because each component is a
# different risk.
_MAX_LISTED_COMPONENTS = 20


class Notes:
    """The assumptions behind an answer. Those with the same text become one warning that names all their subjects."""

    def __init__(self) -> None:
        self._subjects: dict[str, dict[str, None]] = defaultdict(dict)
        self._components: dict[str, dict[str, None]] = defaultdict(dict)
        self._webhooks: dict[str, None] = {}
        self._webhook_subjects: dict[str, None] = {}
        self._injected: dict[str, None] = {}

    def add(self, text: str, subject: str) -> None:
        """Add a subject to the warning that starts with `text`."""
        self._subjects[text][subject] = None

    def add_component(self, text: str, component: str) -> None:
        """Add a subject like `add`, to a warning whose list is rarely abbreviated."""
        self._components[text][component] = None

    def add_skipped_webhook(self, name: str, subject: str) -> None:
        self._webhooks[f'"{name}"'] = None
        self._webhook_subjects[subject] = None

    def add_injection(self, subject: str) -> None:
        """Record that the pods of a workload got what a webhook had added to its running pods."""
        self._injected[subject] = None

    def list_warnings(self) -> list[str]:
        """Return the warnings. The one about webhooks is last, because it is the least specific."""
        warnings = [f"{text} {format_names(names, _MAX_LISTED_COMPONENTS)}" for text, names in self._components.items()]
        warnings += [f"{text} {format_names(subjects)}" for text, subjects in self._subjects.items()]
        clauses = []
        if self._webhooks:
            names = format_names(self._webhooks, _MAX_LISTED_COMPONENTS)
            subject = f"webhook {names} was" if len(self._webhooks) == 1 else f"webhooks {names} were"
            objects = format_names(self._webhook_subjects)
            clauses.append(f"admission {subject} not called, and may change or reject {objects}")
        if self._injected:
            clauses.append(
                f"assuming that admission adds the same as to the running pods to {format_names(self._injected)}"
            )
        return [*warnings, "; ".join(clauses)] if clauses else warnings
