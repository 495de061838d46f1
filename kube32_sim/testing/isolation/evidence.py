"""Decide from the source code of a run's tests whether they use the simulator, before any of it is imported.

All of a test file counts, whichever of its tests are selected. Of a conftest.py, only what applies to that file counts,
because the tests of a real cluster often share one with those of the simulator.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import pairwise
from os.path import abspath, isfile
from pathlib import Path

import pytest

from kube32_sim.testing.isolation.run_files import RunFiles
from kube32_sim.testing.isolation.sources import Fixture, Project, Search, Source, list_defined_names, list_strings
from kube32_sim.testing.options import CLUSTER_FIXTURES

_OUR_WORDS = {*CLUSTER_FIXTURES, "kube32_sim"}
_STARTUP_HOOKS = {"pytest_configure", "pytest_sessionstart"}  # Other hooks may concern only some of the tests.


def uses_simulator(config: pytest.Config, arguments: Sequence[str], *, unparsed: Sequence[str] = ()) -> bool:
    """Return whether a file that pytest's arguments name uses a cluster fixture, the marker or `Cluster`.

    `unparsed` is the whole command line, if it has options that a conftest.py has yet to declare. The arguments may
    then be values of those. If the others name no tests, the run is taken to have no arguments.
    """
    scopes = _Scopes(config)

    def list_files(names: Sequence[str]) -> list[Path]:
        return list(RunFiles(config, scopes.list_ignored).iter_test_files(names))

    paths = list_files(arguments)
    if unparsed:
        sources = {source for path in paths for source in scopes.find(path.parent).sources}
        options = {name for source in sources for name in source.list_options_with_values()}
        names = list(arguments)
        for option, value in pairwise(unparsed):  # In `pytest tests/real --repository .`, the dot names no tests.
            if option in options and value in names:
                names.remove(value)
        paths = list_files(names) or list_files(())
    return any(scopes.find(path.parent).is_used_by(scopes.project.read(path)) for path in paths)


class _Scope:
    """The conftest.py files and local plugins that apply to a directory, from the farthest to the nearest."""

    def __init__(self, sources: list[Source], used_fixtures: list[str]) -> None:
        self.sources = sources
        self._used_fixtures = used_fixtures
        self._our_words = Search(_OUR_WORDS)

    @cached_property
    def _fixtures(self) -> list[Fixture]:
        return [fixture for source in self.sources for fixture in source.list_fixtures()]

    @cached_property
    def _mentions_us(self) -> bool:
        return self._our_words.is_in(self.sources)

    @cached_property
    def _is_used_by_all(self) -> bool:
        """Whether a file is likely to use the simulator without naming any fixture. It may still override one."""
        return self._leads_to_cluster(self._list_implicit_requests(), self._fixtures if self._mentions_us else [])

    @cached_property
    def _cluster_words(self) -> Search:
        """The words of which a file needs one in order to reach the simulator."""
        if not self._mentions_us:
            return self._our_words
        names = {fixture.name for fixture in self._fixtures if self._leads_to_cluster({fixture.name}, self._fixtures)}
        return Search(_OUR_WORDS | names)

    def _list_implicit_requests(self) -> set[str]:
        requests = set(self._used_fixtures)
        if self._mentions_us:
            requests.update(fixture.name for fixture in self._fixtures if fixture.is_autouse)
            for source in self.sources:
                requests |= source.find_requests(each for each in source.statements if _runs_at_startup(each))
        return requests

    def is_used_by(self, test_file: Source) -> bool:
        if not self._is_used_by_all and not self._cluster_words.is_in([test_file]):
            return False
        fixtures = [each for source in (*_iter_plugins(test_file), test_file) for each in source.list_fixtures()]
        requests = test_file.find_requests([*test_file.statements, *test_file.list_imported_tests()])
        requests |= self._list_implicit_requests()
        requests.update(fixture.name for fixture in fixtures if fixture.is_autouse)
        return self._leads_to_cluster(requests, self._fixtures + fixtures)

    @staticmethod
    def _leads_to_cluster(requests: set[str], fixtures: list[Fixture]) -> bool:
        """Return whether any of the requested fixtures depends on ours. Later fixtures override earlier ones."""
        pending, seen = list(requests), set(requests)
        while pending and seen.isdisjoint(CLUSTER_FIXTURES):
            name = pending.pop()
            for fixture in (each for each in reversed(fixtures) if each.name == name):
                needed = fixture.source.find_requests([fixture.function])
                pending += needed - seen
                seen |= needed
                if name not in needed:  # With its own name, a fixture asks for the one that it overrides.
                    break
        return not seen.isdisjoint(CLUSTER_FIXTURES)


class _Scopes:
    """Finds the conftest.py files of each directory."""

    def __init__(self, config: pytest.Config) -> None:
        self.project = Project(config)
        self._options = config.known_args_namespace
        self._used_fixtures = config.getini("usefixtures")
        self._top = Path(abspath(config.invocation_params.dir / (self._options.confcutdir or config.rootpath)))
        plugins = (self.project.find(name, config.rootpath) for name in self._options.plugins)
        self._outermost = _Scope(list(filter(None, plugins)), self._used_fixtures)
        self._scopes: dict[Path, _Scope] = {}

    def find(self, directory: Path) -> _Scope:
        if directory not in self._scopes:
            is_top = directory == directory.parent or directory.parent in self._top.parents
            scope = self._outermost if is_top else self.find(directory.parent)
            if not self._options.noconftest and isfile(directory / "conftest.py"):
                conftest = self.project.read(directory / "conftest.py")
                scope = _Scope([*scope.sources, *_iter_plugins(conftest), conftest], self._used_fixtures)
            self._scopes[directory] = scope
        return self._scopes[directory]

    def list_ignored(self, directory: Path) -> list[str]:
        """Return the paths and patterns that a conftest.py always ignores. Those of a condition may be collected."""
        conftest = self.project.read(directory / "conftest.py")
        if self._options.noconftest or "collect_ignore" not in conftest.text:
            return []
        return [
            abspath(directory / pattern)
            for statement in conftest.statements
            if statement.col_offset == 0
            and {"collect_ignore", "collect_ignore_glob"}.intersection(list_defined_names(statement))
            and isinstance(getattr(statement, "value", None), ast.List)
            for pattern in list_strings(statement)
        ]


def _iter_plugins(source: Source) -> Iterator[Source]:
    """Yield the local plugins that a file loads, and those that they load."""
    found = [source]
    for each in found:
        found += [plugin for plugin in each.plugins if plugin not in found]
    yield from found[1:]


def _runs_at_startup(statement: ast.stmt) -> bool:
    names = list_defined_names(statement)
    return not names or not _STARTUP_HOOKS.isdisjoint(names)
