"""List the test files that a pytest run names. pytest's own collection cannot do that without importing them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatch
from glob import glob
from importlib.util import find_spec
from os.path import abspath, exists, isdir, isfile, join
from pathlib import Path

import pytest


def list_import_roots(config: pytest.Config) -> list[Path]:
    """Return the directories from which all tests can import the project's own modules."""
    return [*config.getini("pythonpath"), config.invocation_params.dir, config.rootpath, config.rootpath / "src"]


def find_module(name: str, directories: Iterable[str | Path]) -> Path | None:
    """Return the file of a dotted name in the first of the directories that has one."""
    stems = (join(directory, *name.split(".")) for directory in directories)
    return next((Path(path) for stem in stems for path in (f"{stem}/__init__.py", f"{stem}.py") if isfile(path)), None)


class RunFiles:
    """Follows pytest's rules for arguments, `testpaths`, `python_files`, and the ways to ignore a path."""

    def __init__(self, config: pytest.Config, list_ignored: Callable[[Path], list[str]]) -> None:
        """`list_ignored` returns the patterns of the paths that a directory's conftest.py tells pytest to ignore."""
        self._config = config
        self._options = config.known_args_namespace
        self._directory = config.invocation_params.dir
        self._list_ignored = list_ignored
        self._visited: set[str] = set()

    def iter_test_files(self, arguments: Sequence[str]) -> Iterator[tuple[Path, bool]]:
        """Yield the test files that the arguments or `testpaths` name, and whether each may have more than doctests."""
        paths = [path for each in arguments or self._list_default_arguments() for path in self._resolve(each)]
        ignored = [*(self._options.ignore or ()), *(self._options.ignore_glob or ())]
        for path in paths:
            if isdir(path):
                yield from self._walk(path, [abspath(self._directory / each) for each in ignored])
            elif path.endswith((".py", ".rst", ".txt")) and isfile(path):
                yield Path(path), True

    def _list_default_arguments(self) -> list[str]:
        testpaths: list[str] = self._config.getini("testpaths") if self._directory == self._config.rootpath else []
        if not self._options.pyargs:
            testpaths = [path for each in testpaths for path in glob(each, root_dir=self._directory, recursive=True)]
        return testpaths or [os.curdir]

    def _resolve(self, argument: str) -> list[str]:
        name = argument.partition("::")[0]
        modules = self._find_installed(name) if self._options.pyargs else []
        return modules or [abspath(self._directory / name)]

    def _find_installed(self, name: str) -> list[str]:
        """Return the file or directory that a name of --pyargs stands for, without importing its parents."""
        package, *parts = name.split(".")
        if not package.isidentifier():
            return []
        locations = [join(root, package) for root in list_import_roots(self._config)]
        with suppress(ImportError, ValueError):
            if spec := find_spec(package):
                locations[:0] = spec.submodule_search_locations or [str(spec.origin).removesuffix(".py")]
        paths = (join(location, *parts) + suffix for location in locations for suffix in ("", ".py"))
        return [path for path in paths if exists(path)][:1]

    def _walk(self, directory: str, ignored: list[str]) -> Iterator[tuple[Path, bool]]:
        if (real_path := os.path.realpath(directory)) in self._visited:  # Links may form a cycle.
            return
        self._visited.add(real_path)
        ignored = ignored + self._list_ignored(Path(directory))
        with suppress(OSError):
            for entry in sorted(os.scandir(directory), key=lambda entry: entry.name):
                if any(entry.path == pattern or fnmatch(entry.path, pattern) for pattern in ignored):
                    continue
                if isdir(entry):
                    if not self._matches(entry, "norecursedirs") and not self._is_skipped_environment(entry.path):
                        yield from self._walk(entry.path, ignored)
                elif self._is_collected(entry) and isfile(entry):
                    yield Path(entry.path), self._matches(entry, "python_files")

    def _is_collected(self, entry: os.DirEntry[str]) -> bool:
        options = vars(self._options)  # The doctest plugin may be disabled.
        if entry.name.endswith(".py"):
            is_imported = bool(options.get("doctestmodules")) and entry.name != "conftest.py"
            return is_imported or self._matches(entry, "python_files")
        return any(fnmatch(entry.name, pattern) for pattern in options.get("doctestglob") or ["test*.txt"])

    def _matches(self, entry: os.DirEntry[str], setting: str) -> bool:
        """Match the entry's name, or the end of its path if a pattern has several components."""
        return any(
            fnmatch(entry.path, join("*", pattern)) if "/" in pattern else fnmatch(entry.name, pattern)
            for pattern in self._config.getini(setting)
        )

    def _is_skipped_environment(self, directory: str) -> bool:
        is_environment = isfile(join(directory, "pyvenv.cfg")) or isfile(join(directory, "conda-meta", "history"))
        return is_environment and not self._options.collect_in_virtualenv
