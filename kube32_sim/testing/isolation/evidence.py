"""Decide from the source code of a run's tests whether they use the simulator, before any of it is imported.

All of a test file counts, whichever of its tests are selected. Of a conftest.py, only what applies to that file counts,
because the tests of a real cluster often share one with those of the simulator.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, cached_property
from itertools import pairwise
from os.path import abspath, isfile
from pathlib import Path

import pytest

from kube32_sim.testing.isolation.run_files import RunFiles
from kube32_sim.testing.isolation.sources import (
    PACKAGE,
    Fixture,
    Project,
    Request,
    Requests,
    Search,
    Source,
    build_word_search,
    list_defined_names,
    list_strings,
)
from kube32_sim.testing.options import CLUSTER_FIXTURES

_OUR_WORDS = CLUSTER_FIXTURES | {PACKAGE}
_STARTUP_HOOKS = {"pytest_configure", "pytest_sessionstart"}  # Other hooks may concern only some of the tests.


def find_evidence(config: pytest.Config, arguments: Sequence[str], *, unparsed: Sequence[str] = ()) -> str | None:
    """Return the `file:line` at which the named tests use a cluster fixture, the marker or `Cluster`.

    `unparsed` is the whole command line, if it has options that a conftest.py has yet to declare. The arguments may
    then be values of those. If the others name no tests, the run is taken to have no arguments.
    """
    scopes = _Scopes(config)

    def list_files(names: Sequence[str]) -> list[tuple[Path, bool]]:
        return list(RunFiles(config, scopes.list_ignored).iter_test_files(names))

    paths = list_files(arguments)
    if unparsed:
        sources = {source for path, _ in paths for source in scopes.find(path.parent).sources}
        options = {name for source in sources for name in source.list_options_with_values()}
        names = list(arguments)
        for option, value in pairwise(unparsed):  # In `pytest tests/real --repository .`, the dot names no tests.
            if option in options and value in names:
                names.remove(value)
        paths = list_files(names) or list_files(())
    uses = (
        scopes.find(path.parent).find_use(scopes.project.read(path), has_tests=has_tests) for path, has_tests in paths
    )
    return next(filter(None, uses), None)


class _Scope:
    """The conftest.py files and local plugins that apply to a directory, from the farthest to the nearest."""

    def __init__(self, scopes: _Scopes, conftests: list[Source]) -> None:
        self.conftests = conftests
        self.sources = [*scopes.plugins, *(each for file in conftests for each in (*_iter_plugins(file), file))]
        self._scopes = scopes

    @cached_property
    def _fixtures(self) -> dict[str, list[Fixture]]:
        # pytest loads the plugins of -p before ours, so they cannot override our fixtures.
        early = [
            each for plugin in self._scopes.plugins for each in plugin.list_fixtures() if each.name not in _OUR_WORDS
        ]
        return _index_by_name([*early, *(each for file in self.conftests for each in _list_fixtures(file))])

    @cached_property
    def _mentions_us(self) -> bool:
        return any(map(self._scopes.search(_OUR_WORDS).is_in, self.sources))

    @cached_property
    def _is_used_by_all(self) -> bool:
        """Whether a file is likely to use the simulator without naming any fixture. It may still override one."""
        return bool(self._implicit_requests and self._find_cluster(self._implicit_requests, {}))

    @cached_property
    def _cluster_words(self) -> Search:
        """The words of which a file needs one in order to reach the simulator."""
        names = self._fixtures if self._mentions_us else ()
        return self._scopes.search(
            _OUR_WORDS.union(name for name in names if self._find_cluster({Request(name): name}, {}))
        )

    @cached_property
    def _implicit_requests(self) -> Requests:
        requests = dict(self._scopes.used_fixtures)
        if self._mentions_us:
            requests |= _request_autouse(self._fixtures)
            for source in self.sources:
                requests |= source.find_requests(filter(_runs_at_startup, source.statements))
        return requests

    def find_use(self, test_file: Source, *, has_tests: bool) -> str | None:
        if not self._is_used_by_all and not self._cluster_words.is_in(test_file):
            return None
        fixtures = _index_by_name(_list_fixtures(test_file))
        requests = test_file.find_requests_of_tests() if has_tests else test_file.find_requests(test_file.statements)
        return self._find_cluster(requests | self._implicit_requests | _request_autouse(fixtures), fixtures)

    def _find_cluster(self, requests: Requests, nearer: Mapping[str, list[Fixture]]) -> str | None:
        """Return where one of our fixtures is named, if a request leads there. `nearer` has a test file's fixtures."""
        pending, seen = list(requests.items()), set(requests)
        for (name, supplied), place in pending:
            if name in supplied:
                continue
            for fixture in reversed([*self._fixtures.get(name, ()), *nearer.get(name, ())]):
                needed = fixture.source.find_requests([fixture.function])
                for each, inner_place in needed.items():
                    if (request := Request(each.name, each.supplied | supplied)) not in seen:
                        seen.add(request)
                        pending.append((request, inner_place))
                asks_for_overridden = any(each.name == name for each in needed)
                # A namesake may not exist, as under `except ImportError:`, or may choose one of ours at run time.
                may_leave_ours = name in _OUR_WORDS and (fixture.is_conditional or fixture.source.computes_requests)
                if not asks_for_overridden and not may_leave_ours:
                    break
            else:
                if name in _OUR_WORDS:
                    return place
        return None


class _Scopes:
    """Finds the conftest.py files of each directory."""

    def __init__(self, config: pytest.Config) -> None:
        self.project = Project(config)
        self._options = config.known_args_namespace
        self.search = cache(build_word_search)
        self.used_fixtures = dict.fromkeys(map(Request, config.getini("usefixtures")), "the setting usefixtures")
        self._top = Path(abspath(config.invocation_params.dir / (self._options.confcutdir or config.rootpath)))
        plugins = (self.project.find(name, config.rootpath) for name in self._options.plugins)
        self.plugins = list(filter(None, plugins))
        self._outermost = _Scope(self, [])
        self._scopes: dict[Path, _Scope] = {}

    def find(self, directory: Path) -> _Scope:
        if directory not in self._scopes:
            is_top = directory == directory.parent or directory.parent in self._top.parents
            scope = self._outermost if is_top else self.find(directory.parent)
            if not self._options.noconftest and isfile(directory / "conftest.py"):
                scope = _Scope(self, [*scope.conftests, self.project.read(directory / "conftest.py")])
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


def _list_fixtures(source: Source) -> list[Fixture]:
    """Return the fixtures of a file's plugins, and then its own."""
    loaded = [each for plugin in _iter_plugins(source) for each in plugin.list_fixtures()]
    if loaded and source.has_conditional_plugins:
        loaded = [each._replace(is_conditional=True) for each in loaded]
    return loaded + source.list_fixtures()


def _index_by_name(fixtures: Iterable[Fixture]) -> dict[str, list[Fixture]]:
    index: dict[str, list[Fixture]] = {}
    for fixture in fixtures:
        index.setdefault(fixture.name, []).append(fixture)
    return index


def _request_autouse(fixtures: Mapping[str, list[Fixture]]) -> Requests:
    autouse = (each for found in fixtures.values() for each in found if each.is_autouse)
    return {Request(each.name): each.source.format_place(each.function.lineno) for each in autouse}


def _runs_at_startup(statement: ast.stmt) -> bool:
    names = list_defined_names(statement)
    return not names or not _STARTUP_HOOKS.isdisjoint(names)
