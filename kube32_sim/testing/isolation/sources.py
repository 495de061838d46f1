"""Read which fixtures a project's code asks for, without running it.

Parsing is slow, so each question can first be put to the text of a file and of the project's modules that it imports.
"""

from __future__ import annotations

import ast
import os
import re
import warnings
from collections.abc import Iterable, Iterator
from contextlib import suppress
from copy import copy
from fnmatch import fnmatch
from functools import cache, cached_property
from pathlib import Path
from typing import NamedTuple

import pytest

from kube32_sim.testing.isolation.run_files import find_module, list_import_roots
from kube32_sim.testing.options import FIXTURE

Function = ast.FunctionDef | ast.AsyncFunctionDef
_RELEVANT_NODES = {ast.FunctionDef, ast.AsyncFunctionDef, ast.arg, ast.Call, ast.Name, ast.Attribute}
_PACKAGE = "kube32_sim"
_SIMULATOR_NAME = re.compile(rf"pytest\.mark\.{FIXTURE}|{_PACKAGE}(\.\w+)*\.Cluster")
_IMPORT = re.compile(r"^[ \t]*(?:from +([\w.]+) +)?import +(\([^)]*|.*)", re.MULTILINE)
_PLUGINS = re.compile(r"^pytest_plugins\b[^=]*=\s*([\[(][^\])]*|.*)", re.MULTILINE)


class Fixture(NamedTuple):
    """A fixture, and the file that defines it."""

    name: str
    is_autouse: bool
    source: Source
    function: Function


class _Name(NamedTuple):
    """A dotted name in a module. Its first components may be submodules."""

    module: str
    name: str

    def __str__(self) -> str:
        return f"{self.module}.{self.name}" if self.module.strip(".") else self.module + self.name


class Search:
    """Looks for words in files and in all that they import, and reads a file without them only once."""

    def __init__(self, words: Iterable[str]) -> None:
        self._words = set(words)
        # Skip prose and labels: in code, these words follow no other word but an import's, and precede no `.io`.
        choices = "|".join(map(re.escape, self._words))
        self._pattern = re.compile(rf"\b(?:(?<!\w )|(?<=from )|(?<=import ))(?:{choices})\b(?!\.io\b)")
        self._without_words: set[Source] = set()

    def is_in(self, sources: Iterable[Source]) -> bool:
        pending = list(sources)
        seen = set(pending)
        while pending:
            source = pending.pop()
            if any(word in source.text for word in self._words) and self._pattern.search(source.text):
                return True
            pending += set(source.dependencies) - seen - self._without_words
            seen.update(source.dependencies)
        self._without_words |= seen
        return False


class Project:
    """The project's Python files, each of which is read once."""

    def __init__(self, config: pytest.Config) -> None:
        self._test_prefixes = [*config.getini("python_functions"), *config.getini("python_classes")]
        self.fixture_word = Search(["fixture"])
        self._above_root = set(config.rootpath.parents)
        self._shared_roots = list_import_roots(config)
        self._list_names = cache(_list_module_names)
        self._sources: dict[Path, Source] = {}
        self._roots: dict[Path, list[tuple[Path, set[str]]]] = {}
        self._modules: dict[tuple[str, Path], Source | None] = {}

    def is_test(self, name: str) -> bool:
        return any(fnmatch(name, f"{prefix}*") for prefix in self._test_prefixes)

    def read(self, path: Path) -> Source:
        if path not in self._sources:
            self._sources[path] = Source(self, path)
        return self._sources[path]

    def find(self, name: str, directory: Path) -> Source | None:
        """Return the project's module that a file in the directory imports by this name, which may be relative."""
        if (name, directory) not in self._modules:
            level = len(name) - len(name.lstrip("."))
            package = name[level:].partition(".")[0]
            if level:
                path = find_module(name[level:], [directory, *directory.parents][level - 1 : level])
            else:
                path = find_module(name, (root for root, names in self._list_roots(directory) if package in names))
            is_ours = package == _PACKAGE  # The project may contain our clone.
            self._modules[name, directory] = self.read(path) if path and not is_ours else None
        return self._modules[name, directory]

    def _list_roots(self, directory: Path) -> list[tuple[Path, set[str]]]:
        """Return where a file in the directory may import from, with the top-level names in each place."""
        if directory not in self._roots:
            parents = [each for each in (directory, *directory.parents) if each not in self._above_root]
            self._roots[directory] = [(each, self._list_names(each)) for each in (*parents, *self._shared_roots)]
        return self._roots[directory]


def _list_module_names(directory: Path) -> set[str]:
    try:
        return {name.removesuffix(".py") for name in os.listdir(directory)}
    except OSError:
        return set()


class Source:
    """A Python file."""

    def __init__(self, project: Project, path: Path) -> None:
        self._project = project
        self._directory = path.parent
        self._fixtures: list[Fixture] | None = None
        self._content = b""
        with suppress(OSError):
            if path.suffix == ".py":  # A text file of doctests gets its fixtures from a conftest.py.
                self._content = path.read_bytes()
        # This gives the names that we look for in each encoding, including UTF-16.
        self.text = self._content.replace(b"\0", b"").decode("utf-8-sig", "replace")

    @cached_property
    def plugins(self) -> list[Source]:
        """The project's modules that `pytest_plugins` names."""
        return self._find_all(name for value in _PLUGINS.findall(self.text) for name in re.findall(r"[\w.]+", value))

    @cached_property
    def dependencies(self) -> list[Source]:
        """The project's modules that the text seems to import."""
        names = []
        for module, imported in _IMPORT.findall(self.text):
            names += [module, *(str(_Name(module, name)) for name in re.findall(r"[\w.]+", imported))]
        return self._find_all(filter(None, names)) + self.plugins

    def _find_all(self, names: Iterable[str]) -> list[Source]:
        return [source for name in names if (source := self._project.find(name, self._directory))]

    @cached_property
    def statements(self) -> list[ast.stmt]:
        """The module's statements, with those of its `if` and `try` blocks in place of these."""
        try:
            with warnings.catch_warnings(action="ignore"):  # The import will repeat them.
                tree = ast.parse(self._content)
        except SyntaxError, ValueError, RecursionError, MemoryError:
            # A typo in the only test file must not expose the user's cluster to a conftest.py, so any word counts.
            words = re.findall(r"\w+", re.sub("#.*", "", self.text).replace(_PACKAGE, FIXTURE))
            tree = ast.parse(f"usefixtures{tuple(set(words))}")
        return list(_add_decorated_forms(_flatten(tree.body)))

    @cached_property
    def _imports(self) -> list[tuple[str, _Name]]:
        """Each name that an import defines, or `*`, with what it stands for."""
        imports = []
        for node in _walk_statements(self.statements):
            if isinstance(node, ast.Import):
                for each in node.names:
                    name = each.name if each.asname else each.name.partition(".")[0]
                    imports.append((each.asname or name, _Name(name, "")))
            elif isinstance(node, ast.ImportFrom):
                module = "." * node.level + (node.module or "")
                imports += [(each.asname or each.name, _Name(module, each.name)) for each in node.names]
            elif isinstance(node, ast.Assign) and _calls(node.value, "importorskip"):
                modules = list_strings(node.value)[:1]
                imports += [(name, _Name(module, "")) for name in list_defined_names(node) for module in modules]
        return imports

    @cached_property
    def _definitions(self) -> dict[str, list[ast.stmt]]:
        definitions: dict[str, list[ast.stmt]] = {}
        for statement in self.statements:
            for name in list_defined_names(statement):
                definitions.setdefault(name, []).append(statement)
        return definitions

    def _qualify(self, name: str) -> Iterator[_Name]:
        """Yield what a dotted name may stand for, according to the imports."""
        first, _, rest = name.partition(".")
        for alias, target in self._imports:
            if alias == "*":
                yield _Name(target.module, name)
            elif alias == first:
                yield _Name(target.module, f"{target.name}.{rest}".strip("."))

    def _locate(self, target: _Name) -> tuple[Source, str] | None:
        """Return the project's innermost module that has a name, and the rest of that name."""
        first, _, rest = target.name.partition(".")
        if rest and (found := self._locate(_Name(str(_Name(target.module, first)), rest))):
            return found
        source = self._project.find(target.module, self._directory)
        return (source, target.name) if source else None

    def list_imported_tests(self) -> list[str]:
        """Return the names of the tests that the module imports, which pytest collects like its own."""
        names = [alias for alias, _ in self._imports]
        for alias, target in self._imports:
            if alias == "*" and (found := self._locate(target)):
                names += found[0]._definitions
        return [name for name in names if self._project.is_test(name) or name == "pytestmark"]

    def list_options_with_values(self) -> list[str]:
        """Return the names of the command-line options that the module declares, and that take a value."""
        if "addoption" not in self.text:
            return []
        nodes = (node for statement in self.statements for node in ast.walk(statement))
        calls = (node for node in nodes if isinstance(node, ast.Call) and _calls(node, "addoption"))
        return [name for call in calls if _takes_value(call) for each in call.args for name in list_strings(each)]

    def list_fixtures(self) -> list[Fixture]:
        """Return the fixtures that the module imports or defines. Later ones override earlier ones."""
        if self._fixtures is not None:
            return self._fixtures
        fixtures: list[Fixture] = []
        self._fixtures = fixtures  # A cycle of imports gets those that are known so far, as it does in Python.
        if not self._project.fixture_word.is_in([self]):
            return fixtures
        for alias, target in self._imports:
            if target.name and (module := self._project.find(target.module, self._directory)):
                fixtures += [
                    each._replace(name=alias) if each.name == target.name else each
                    for each in module.list_fixtures()
                    if target.name in ("*", each.function.name)
                ]
        own = (self._read_fixture(each) for each in self.statements if isinstance(each, Function))
        fixtures += filter(None, own)
        return fixtures

    def _read_fixture(self, function: Function) -> Fixture | None:
        for decorator in function.decorator_list:
            call = decorator if isinstance(decorator, ast.Call) else ast.Call(decorator, [], [])
            name = _get_dotted_name(call.func)
            if any(str(each).endswith("fixture") for each in (name, *self._qualify(name))):
                options = {each.arg: getattr(each.value, "value", each.value) for each in call.keywords}
                return Fixture(str(options.get("name") or function.name), bool(options.get("autouse")), self, function)
        return None

    def find_requests(self, items: Iterable[ast.AST | str]) -> set[str]:
        """Return the fixtures that statements or names ask for, also through the functions and classes that they use.

        The marker and `Cluster` count as requests for the `kube32` fixture.
        """
        requests: set[str] = set()
        pending: list[tuple[Source, ast.AST | str]] = [(self, item) for item in items]
        seen = set(pending)
        while pending:
            source, item = pending.pop()
            found: list[tuple[Source, ast.AST | str]]
            if isinstance(item, str):
                targets = list(source._qualify(item))
                if any(_SIMULATOR_NAME.fullmatch(str(target)) for target in targets):
                    requests.add(FIXTURE)
                found = [(source, each) for each in source._definitions.get(item.partition(".")[0], ())]
                found += filter(None, map(source._locate, targets))
            else:
                nodes = [node for node in ast.walk(item) if type(node) in _RELEVANT_NODES]
                requests.update(name for node in nodes for name in source._list_requests(node))
                found = [(source, name) for name in _iter_used_names(item, nodes)]
            pending += set(found) - seen
            seen.update(found)
        return requests

    def _list_requests(self, node: ast.AST) -> list[str]:
        if _calls(node, "usefixtures", "getfixturevalue"):
            constants = (self._definitions.get(each.id, ()) for each in ast.walk(node) if isinstance(each, ast.Name))
            values = (each for found in constants for each in found if isinstance(each, ast.Assign | ast.AnnAssign))
            return [name for each in (node, *values) for name in list_strings(each)]
        if not isinstance(node, Function):
            return []
        if not self._project.is_test(node.name) and not self._read_fixture(node):
            return []
        return _list_required_parameters(node) + _list_parametrized_fixtures(node)


def list_defined_names(statement: ast.stmt) -> list[str]:
    if isinstance(statement, Function | ast.ClassDef):
        return [statement.name]
    targets = statement.targets if isinstance(statement, ast.Assign) else []
    targets = [statement.target] if isinstance(statement, ast.AnnAssign) else targets
    return [target.id for target in targets if isinstance(target, ast.Name)]


def list_strings(node: ast.AST) -> list[str]:
    return [each.value for each in ast.walk(node) if isinstance(each, ast.Constant) and isinstance(each.value, str)]


def _flatten(nodes: Iterable[ast.AST]) -> Iterator[ast.stmt]:
    for node in nodes:
        if isinstance(node, ast.If | ast.Try | ast.ExceptHandler):
            yield from _flatten(ast.iter_child_nodes(node))
        elif isinstance(node, ast.stmt):
            yield node


def _add_decorated_forms(statements: Iterable[ast.stmt]) -> Iterator[ast.stmt]:
    """Yield the statements, and after each like `name = pytest.fixture(function)`, the same as a decorated function."""
    functions: dict[str, Function] = {}
    for statement in statements:
        yield statement
        if isinstance(statement, Function):
            functions[statement.name] = statement
        match getattr(statement, "value", None):
            case ast.Call(args=[ast.Name(wrapped)]) as call if wrapped in functions:
                decorator = ast.Call(call.func, [], call.keywords) if call.keywords else call.func
                for name in list_defined_names(statement):
                    decorated = copy(functions[wrapped])
                    decorated.name = name
                    decorated.decorator_list = [decorator, *decorated.decorator_list]
                    yield decorated


def _walk_statements(nodes: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Like `ast.walk`, but leave out the expressions, which are most of a tree."""
    for node in nodes:
        yield node
        for block in ("body", "orelse", "handlers", "finalbody", "cases"):
            yield from _walk_statements(getattr(node, block, ()))


def _get_dotted_name(node: ast.AST) -> str:
    """Return the text of a name such as `pytest.mark.slow`. For `f().x`, that is `.x`."""
    attributes = ""
    while isinstance(node, ast.Attribute):
        attributes = f".{node.attr}{attributes}"
        node = node.value
    return (node.id if isinstance(node, ast.Name) else "") + attributes


def _calls(node: ast.AST, *functions: str) -> bool:
    return isinstance(node, ast.Call) and _get_dotted_name(node.func).endswith(functions)


def _takes_value(declaration: ast.Call) -> bool:
    options = {each.arg: getattr(each.value, "value", None) for each in declaration.keywords}
    has_unknown_options = None in options  # as with `**options`
    return options.get("action", "store") in ("store", "append") and not has_unknown_options


def _iter_used_names(root: ast.AST, nodes: list[ast.AST]) -> Iterator[str]:
    """Yield the dotted names in a statement, other than its functions' parameters, which only a fixture can fill."""
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)} if isinstance(root, Function) else set()
    for node in nodes:
        if isinstance(node, ast.Name | ast.Attribute):
            name = _get_dotted_name(node)
            if name.partition(".")[0] not in ("", *parameters):
                yield name


def _list_required_parameters(function: Function) -> list[str]:
    """Return the parameters that pytest fills from fixtures, which are those without a default or a direct value."""
    arguments = function.args
    required = arguments.args[: len(arguments.args) - len(arguments.defaults)]
    required += [each for each, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True) if not default]
    given: list[str] = []
    for call in (each for each in function.decorator_list if isinstance(each, ast.Call) and each.args):
        if _calls(call, "parametrize") and "indirect" not in (k.arg for k in call.keywords):
            given += re.findall(r"\w+", " ".join(list_strings(call.args[0])))
    return [each.arg for each in required if each.arg not in given]


def _list_parametrized_fixtures(function: Function) -> list[str]:
    """Return the strings in a function's decorators, if it may pass one of them to `getfixturevalue`."""
    calls = (node for node in ast.walk(function) if _calls(node, "getfixturevalue"))
    has_computed_name = any(not list_strings(call) for call in calls)
    return [name for each in function.decorator_list for name in list_strings(each)] if has_computed_name else []
