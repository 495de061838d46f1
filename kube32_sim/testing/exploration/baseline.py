"""Combine a test's runs without faults into what a run with a fault is expected to do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from kube32_sim.testing.exploration.outcome import FieldPath, FinalObject, Outcome, Write
from kube32_sim.testing.exploration.state import Difference, list_differences, pair_objects


class ExpectedObject(NamedTuple):
    """An object of the first run's final state, and how the other runs without faults differed from it.

    Attributes:
        is_optional: Another run ended without this object.
        variable_fields: The fields that had another value.
        variable_maps: The maps that had other keys, such as a map whose keys are random pod names.
    """

    obj: FinalObject
    is_optional: bool
    variable_fields: set[FieldPath]
    variable_maps: set[FieldPath]

    def varies(self, difference: Difference) -> bool:
        """Return whether runs without faults differ in the same way."""
        if difference.path in self.variable_fields:
            return True
        return difference.expected is None and _find_existing_parent(self.obj, difference.path) in self.variable_maps


class Baseline:
    """The runs of a test without faults.

    Attributes:
        first: The run that stands for all of them wherever they agree.
        ignored_fields: Patterns from the `kube32_accept` marker, such as `status.retries`.
        objects: The expected final state.
    """

    def __init__(self, runs: Sequence[Outcome], ignored_fields: Sequence[str] = ()) -> None:
        self.runs = runs
        self.first = runs[0]
        self.ignored_fields = ignored_fields
        self.objects = list(self._list_expected_objects())
        self._common_changes = set.intersection(*({write.change for write in run.writes} for run in runs))
        self._values: dict[tuple[str, FieldPath], dict[int, set[str | None]]] = {}
        for run in runs:
            for write in run.writes:
                by_object = self._values.setdefault((write.resource, write.path), {})
                by_object.setdefault(write.ordinal, set()).add(write.value)

    def _list_expected_objects(self) -> Iterator[ExpectedObject]:
        pairings = [pair_objects(self.first.final_state, run.final_state) for run in self.runs[1:]]
        for index, obj in enumerate(self.first.final_state):
            others = [other for pairing in pairings if (other := pairing[index]) is not None]
            differences = [difference for other in others for difference in list_differences(obj, other)]
            yield ExpectedObject(
                obj,
                is_optional=len(others) < len(pairings),
                variable_fields={difference.path for difference in differences},
                variable_maps={_find_existing_parent(obj, path) for path, value, _ in differences if value is None},
            )

    def ignores(self, resource: str, path: FieldPath) -> bool:
        """Return whether the user has named a field or one of its parents, or clients never stop changing it."""
        if any((resource, path) in run.periodic_fields for run in self.runs):
            return True
        names = [".".join(path[: index + 1]) for index in range(len(path))]
        return any(fnmatchcase(name, pattern) for name in names for pattern in self.ignored_fields)

    def get_written_values(self, write: Write) -> set[str | None]:
        """Return the values that the field of a write had without faults, in the same object or else in any."""
        by_object = self._values.get((write.resource, write.path), {})
        return by_object.get(write.ordinal) or set().union(*by_object.values())

    def list_progress(self, outcome: Outcome) -> list[Write]:
        """Return the writes with which a run first made a change that every run without faults makes.

        This leaves out the writes that are unrelated to the test's result, such as heartbeats and retry counts.
        """
        progress: dict[object, Write] = {}
        for write in outcome.writes:
            if write.change in self._common_changes and not self.ignores(write.resource, write.path):
                progress.setdefault(write.change, write)
        return list(progress.values())

    def has_work_left(self, outcome: Outcome) -> bool:
        """Return whether a run has yet to make a change that every run without faults makes."""
        return len(self.list_progress(outcome)) < len(self.list_progress(self.first))


def _find_existing_parent(obj: FinalObject, path: FieldPath) -> FieldPath:
    """Return the longest prefix of a path under which the object has a field."""
    while path and not any(other[: len(path)] == path for other in obj.fields):
        path = path[:-1]
    return path
