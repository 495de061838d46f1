"""Read which fixtures a project's code asks for, without running it.

Parsing is slow, so each question can first be put to the text of a file and of the project's modules that it imports.
"""

from __future__ import annotations

import ast
import os
import re
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from copy import copy
from fnmatch import fnmatch
from functools import cache, cached_property
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import pytest

from kube32_sim.testing.isolation.closure import Closure
from kube32_sim.testing.isolation.run_files import find_module, list_import_roots
from kube32_sim.testing.options import FIXTURE

Function = ast.FunctionDef | ast.AsyncFunctionDef
PACKAGE = "kube32_sim"  # The marker and `Cluster` count as requests for this name, which no fixture can override.
_SIMULATOR_NAME = re.compile(rf"pytest\.mark\.{FIXTURE}|{PACKAGE}(\.\w+)*\.Cluster")
# Apart from tests, code asks for a cluster through pytest or one of its plugins, a `request` that it is given, or our
# package. The decorator covers an installed package that passes on `pytest.fixture`.
_TEST_CODE = re.compile(rf"from pytest|import [\w, ]*pytest|getfixturevalue|{PACKAGE}|@[\w.]*fixtures?\b")
_IMPORT = re.compile(r"^[ \t]*(?:from +([\w.]+) +)?import +(\([^)]*|.*)", re.MULTILINE)
_PLUGINS = re.compile(r"^pytest_plugins\b[^=]*=\s*([\[(][^\])]*|.*)", re.MULTILINE)


class Fixture(NamedTuple):
    """A fixture, and the file that defines it.

    Attributes:
        is_conditional: It may not exist when the tests run, as if it is defined in an `if` block.
    """

    name: str
    is_autouse: bool
    is_conditional: bool
    source: Source
    function: Function


class Request(NamedTuple):
    """A request for a fixture, from a test to which `parametrize` or its class supplies the names in `supplied`."""

    name: str
    supplied: frozenset[str] = frozenset()


type Requests = dict[Request, str]  # with the file and line of each


class _Supplies(NamedTuple):
    """The arguments that a test gets without an outer fixture: these names, and first of all this many mocks."""

    names: frozenset[str] = frozenset()
    mocks: int = 0


class _Use(NamedTuple):
    """A statement or a dotted name in a file, which a test depends on.

    Attributes:
        is_collected: pytest may collect tests from it. Any other function named `test_*` belongs to the application.
    """

    source: Source
    item: ast.stmt | str
    is_collected: bool


class _Name(NamedTuple):
    """A dotted name in a module. Its first components may be submodules."""

    module: str
    name: str

    def __str__(self) -> str:
        return f"{self.module}.{self.name}" if self.module.strip(".") else self.module + self.name


class _Import(NamedTuple):
    alias: str
    target: _Name
    statement: ast.stmt


class Search:
    """Tells whether a file, or any that it imports, passes a check. Each file is checked only once."""

    def __init__(self, check: Callable[[Source], object]) -> None:
        self._found = Closure(lambda source: ({"found": True}, []) if check(source) else ({}, source.dependencies))

    def is_in(self, source: Source) -> bool:
        return bool(self._found.collect(source))


def build_word_search(words: frozenset[str]) -> Search:
    # Skip prose and labels: in code, these words follow no other word but an import's, and precede no `.io`.
    choices = "|".join(map(re.escape, words))
    pattern = re.compile(rf"\b(?:(?<!\w )|(?<=from )|(?<=import ))(?:{choices})\b(?!\.io\b)")
    return Search(lambda source: any(word in source.text for word in words) and pattern.search(source.text))


class Project:
    """The project's Python files, each of which is read once."""

    def __init__(self, config: pytest.Config) -> None:
        self._test_prefixes = [*config.getini("python_functions"), *config.getini("python_classes")]
        self.test_code = Search(lambda source: source.path.name == "conftest.py" or _TEST_CODE.search(source.text))
        self.requests = Closure(Source.expand_use)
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
            is_ours = package == PACKAGE  # The project may contain our clone.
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
        self.path = path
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

    @property
    def has_conditional_plugins(self) -> bool:
        return not isinstance(self._find_value("pytest_plugins"), ast.List | ast.Tuple | ast.Constant)

    @cached_property
    def computes_requests(self) -> bool:
        """Whether the file asks for a fixture whose name it does not spell out."""
        return re.search(r"""getfixturevalue\(\s*[^'"\s]""", self.text) is not None

    def format_place(self, line: int) -> str:
        return f"{self.path}:{line}"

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
            words = re.findall(r"\w+", re.sub("#.*", "", self.text))
            tree = ast.parse(f"usefixtures{tuple(set(words))}")
        return list(_add_decorated_forms(_flatten(tree.body)))

    @cached_property
    def _imports(self) -> dict[str, list[_Import]]:
        """What each name that an import defines, or `*`, stands for."""
        imports: dict[str, list[_Import]] = {}
        for each in _iter_imports(self.statements, enters_functions=True):
            imports.setdefault(each.alias, []).append(each)
        return imports

    @cached_property
    def _definitions(self) -> dict[str, list[ast.stmt]]:
        definitions: dict[str, list[ast.stmt]] = {}
        for statement in self.statements:
            for name in list_defined_names(statement):
                definitions.setdefault(name, []).append(statement)
        return definitions

    def _qualify(self, name: str) -> list[_Name]:
        """Return what a dotted name may stand for, according to the imports."""
        first, _, rest = name.partition(".")
        named = (each.target for each in self._imports.get(first, ()))
        starred = [_Name(each.target.module, name) for each in self._imports.get("*", ())]
        return starred + [_Name(target.module, f"{target.name}.{rest}".strip(".")) for target in named]

    def _locate(self, target: _Name) -> tuple[Source, str] | None:
        """Return the project's innermost module that has a name, and the rest of that name."""
        first, _, rest = target.name.partition(".")
        if rest and (found := self._locate(_Name(str(_Name(target.module, first)), rest))):
            return found
        source = self._project.find(target.module, self._directory)
        return (source, target.name) if source else None

    def _list_imported_tests(self) -> list[str]:
        """Return the names of the tests that the module imports, which pytest collects like its own."""
        modules = filter(None, (self._locate(each.target) for each in self._imports.get("*", ())))
        names = [*self._imports, *(name for module, _ in modules for name in module._definitions)]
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
        if not self._project.test_code.is_in(self):
            return fixtures
        for alias, target, statement in _iter_imports(self.statements, enters_functions=False):
            if target.name and (module := self._project.find(target.module, self._directory)):
                fixtures += [
                    each._replace(
                        name=alias if each.name == target.name else each.name,
                        is_conditional=each.is_conditional or statement.col_offset > 0,
                    )
                    for each in module.list_fixtures()
                    if target.name in ("*", each.function.name)
                ]
        fixtures += filter(None, map(self._read_fixture, self.statements))
        return fixtures

    def _read_fixture(self, function: ast.AST) -> Fixture | None:
        if not isinstance(function, Function):
            return None
        for decorator in function.decorator_list:
            call = decorator if isinstance(decorator, ast.Call) else ast.Call(decorator, [], [])
            if self._is_call_of(call, "fixture"):
                options = {each.arg: getattr(each.value, "value", each.value) for each in call.keywords}
                name = str(options.get("name") or function.name)
                return Fixture(name, bool(options.get("autouse")), function.col_offset > 0, self, function)
        return None

    def _is_call_of(self, call: ast.Call, ending: str) -> bool:
        """Return whether the name of the called function has this ending, here or where it is imported from."""
        name = _get_dotted_name(call.func)
        return any(str(each).endswith(ending) for each in (name, *self._qualify(name)))

    def find_requests(self, statements: Iterable[ast.stmt]) -> Requests:
        """Return the fixtures that statements ask for, also through the functions and classes that they use."""
        return self._collect(_Use(self, each, is_collected=False) for each in statements)

    def find_requests_of_tests(self) -> Requests:
        """Return the fixtures that all of a test file asks for."""
        own = [_Use(self, each, self._may_define_tests(each)) for each in self.statements]
        return self._collect([*own, *(_Use(self, name, is_collected=True) for name in self._list_imported_tests())])

    def _collect(self, uses: Iterable[_Use]) -> Requests:
        requests: Requests = {}
        for use in uses:
            for request, place in self._project.requests.collect(use).items():
                requests.setdefault(request, place)
        return requests

    def _may_define_tests(self, statement: ast.AST) -> bool:
        """Return whether a statement of a test file or a test class may, as `TestBoards = make_suite()` does."""
        names = list_defined_names(statement)
        # A function's inner tests may be collected too, as pytest-describe does.
        nested = (node.name for node in ast.walk(statement) if isinstance(node, Function))
        return not names or isinstance(statement, ast.ClassDef) or any(map(self._project.is_test, chain(names, nested)))

    @staticmethod
    def expand_use(use: _Use) -> tuple[Requests, list[_Use]]:
        """Return what a statement or a name asks for by itself, and the others that it uses."""
        source, item, is_collected = use
        if not is_collected and not source._project.test_code.is_in(source):
            return {}, []  # This spares most applications from being parsed.
        if not isinstance(item, str):
            return source._scan(item, is_collected=is_collected)
        used = [_Use(source, each, is_collected) for each in source._definitions.get(item.partition(".")[0], ())]
        used += [_Use(*each, is_collected) for each in map(source._locate, source._qualify(item)) if each]
        if source._is_simulator(item):  # Another file takes the name from this one, which imports it.
            [first, *_] = source._imports.get(item.partition(".")[0]) or source._imports["*"]
            return {Request(PACKAGE): source.format_place(first.statement.lineno)}, used
        return {}, used

    def _is_simulator(self, name: str) -> bool:
        """Return whether a dotted name stands for the marker or `Cluster`."""
        return any(_SIMULATOR_NAME.fullmatch(str(target)) for target in self._qualify(name))

    def _scan(self, root: ast.stmt, *, is_collected: bool) -> tuple[Requests, list[_Use]]:
        """Return what a statement asks for by itself, and the names that it uses."""
        found: list[tuple[Request, int]] = []  # with their lines
        used: dict[tuple[str, bool], int] = {}  # with their first lines
        parameters = {""}  # The name of `f().x` begins with that.
        pending: list[tuple[ast.AST, bool, _Supplies]] = [(root, is_collected, self._module_supplies)]
        while pending:
            node, is_collected, supplies = pending.pop()
            if isinstance(node, ast.Name | ast.Attribute):
                used.setdefault((_get_dotted_name(node), is_collected), node.lineno)
            elif isinstance(node, ast.arg) and isinstance(root, Function):
                parameters.add(node.arg)  # It hides the module's name.
            elif isinstance(node, ast.Call) and _calls(node, "usefixtures", "getfixturevalue"):
                names = (name for each in self._resolve_constants(node) for name in list_strings(each))
                found += [(Request(name, supplies.names), node.lineno) for name in names]
            elif isinstance(node, ast.ClassDef):
                marks = [getattr(each, "value", None) for each in node.body if "pytestmark" in list_defined_names(each)]
                fixtures = (fixture.name for fixture in map(self._read_fixture, node.body) if fixture)
                supplies = self._add_supplies(_Supplies(supplies.names), [*node.decorator_list, *marks], fixtures)
            elif isinstance(node, Function):
                if fixture := self._read_fixture(node):
                    # With its own name, it asks for the one that it overrides. Mocks of its class go only to tests.
                    supplies = _Supplies(supplies.names - {fixture.name})
                if fixture or (is_collected and self._project.is_test(node.name)):
                    supplies = self._add_supplies(supplies, node.decorator_list)
                    requested = _list_requested_names(node, supplies.mocks)
                    found += [(Request(name, supplies.names), line) for name, line in requested]
                    is_collected = False  # Collection is over when this code runs.
            for child in reversed(_list_children(node)):
                is_plain_member = isinstance(node, ast.ClassDef) and not self._may_define_tests(child)
                pending.append((child, is_collected and not is_plain_member, supplies))
        used = {(name, flag): line for (name, flag), line in used.items() if name.partition(".")[0] not in parameters}
        found += [(Request(PACKAGE), line) for (name, _), line in used.items() if self._is_simulator(name)]
        requests = {request: self.format_place(line) for request, line in reversed(found)}  # The first line wins.
        return dict(reversed(requests.items())), [_Use(self, *each) for each in used]

    def _resolve_constants(self, node: ast.AST) -> list[ast.AST]:
        """Return a node, and the module's assignments to the names in it."""
        definitions = (self._definitions.get(each.id, ()) for each in ast.walk(node) if isinstance(each, ast.Name))
        return [
            node,
            *(each for found in definitions for each in found if isinstance(each, ast.Assign | ast.AnnAssign)),
        ]

    @cached_property
    def _module_supplies(self) -> _Supplies:
        return self._add_supplies(_Supplies(), [self._find_value("pytestmark")])

    def _add_supplies(
        self, outer: _Supplies, marks: Iterable[ast.AST | None], fixtures: Iterable[str] = ()
    ) -> _Supplies:
        """Add what decorators or values of `pytestmark` supply, and the names of a class's own fixtures."""
        names, mocks = {*outer.names, *fixtures}, outer.mocks
        for call in (call for mark in marks for call in self._list_mark_calls(mark)):
            if self._is_call_of(call, "parametrize"):
                names.update(_list_direct_parameters(call))
            elif not any(each.arg == "new" for each in call.keywords):
                # A patch passes no mock if it is given `new`, which may also follow its target by position.
                mocks += self._is_call_of(call, "mock.patch") and len(call.args) < 2
                mocks += self._is_call_of(call, "mock.patch.object") and len(call.args) < 3
        return _Supplies(frozenset(names), mocks)

    def _list_mark_calls(self, mark: ast.AST | None) -> list[ast.Call]:
        """Return the calls that a decorator or the value of `pytestmark` is sure to apply, with known arguments."""
        marks = mark.elts if isinstance(mark, ast.List | ast.Tuple) else [mark]
        values = (self._find_value(each.id) if isinstance(each, ast.Name) else each for each in marks)
        return [each for each in values if isinstance(each, ast.Call) and not _unpacks_arguments(each)]

    def _find_value(self, name: str) -> ast.expr | None:
        """Return the value of a module's variable, if it is assigned only once, and under no condition."""
        match self._definitions.get(name):
            case [ast.Assign(value=value, col_offset=0) | ast.AnnAssign(value=value, col_offset=0)]:
                return value
        return None


def list_defined_names(statement: ast.AST) -> list[str]:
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
                    decorated.name, decorated.col_offset = name, statement.col_offset
                    decorated.decorator_list = [decorator, *decorated.decorator_list]
                    yield decorated


def _iter_imports(statements: Iterable[ast.stmt], *, enters_functions: bool) -> Iterator[_Import]:
    for node in statements:
        if isinstance(node, ast.Import):
            for each in node.names:
                name = each.name if each.asname else each.name.partition(".")[0]
                yield _Import(each.asname or name, _Name(name, ""), node)
        elif isinstance(node, ast.ImportFrom):
            module = "." * node.level + (node.module or "")
            yield from (_Import(each.asname or each.name, _Name(module, each.name), node) for each in node.names)
        elif isinstance(node, ast.Assign) and _calls(node.value, "importorskip"):
            modules = list_strings(node.value)[:1]
            yield from (_Import(name, _Name(each, ""), node) for name in list_defined_names(node) for each in modules)
        elif enters_functions or not isinstance(node, Function):
            # Unlike `ast.walk`, leave out the expressions, which are most of a tree.
            for block in ("body", "orelse", "handlers", "finalbody", "cases"):
                yield from _iter_imports(getattr(node, block, ()), enters_functions=enters_functions)


def _list_children(node: ast.AST) -> list[ast.AST]:
    """Return a node's children, other than types, which start no cluster."""
    types = (getattr(node, "annotation", None), getattr(node, "returns", None))
    children = () if isinstance(node, ast.TypeAlias) else ast.iter_child_nodes(node)
    return [each for each in children if each not in types and not isinstance(each, ast.expr_context | ast.Constant)]


def _get_dotted_name(node: ast.AST) -> str:
    """Return the text of a name such as `pytest.mark.slow`. For `f().x`, that is `.x`."""
    attributes = ""
    while isinstance(node, ast.Attribute):
        attributes = f".{node.attr}{attributes}"
        node = node.value
    return (node.id if isinstance(node, ast.Name) else "") + attributes


def _calls(node: ast.AST, *functions: str) -> bool:
    return isinstance(node, ast.Call) and _get_dotted_name(node.func).endswith(functions)


def _unpacks_arguments(call: ast.Call) -> bool:
    return any(isinstance(each, ast.Starred) for each in call.args) or any(not each.arg for each in call.keywords)


def _takes_value(declaration: ast.Call) -> bool:
    options = {each.arg: getattr(each.value, "value", None) for each in declaration.keywords}
    has_unknown_options = None in options  # as with `**options`
    return options.get("action", "store") in ("store", "append") and not has_unknown_options


def _list_requested_names(function: Function, mocks: int) -> list[tuple[str, int]]:
    """Return the fixtures that a test or a fixture names in its signature or its decorators, with their lines."""
    arguments = function.args
    required = arguments.args[: len(arguments.args) - len(arguments.defaults)]
    required += [each for each, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True) if not default]
    parameters = [(each.arg, each.lineno) for each in required if each.arg not in ("self", "cls")][mocks:]
    # It may pass one of the strings in its decorators to `getfixturevalue`.
    nodes = ast.walk(function) if function.decorator_list else ()
    has_computed_name = any(_calls(node, "getfixturevalue") and not list_strings(node) for node in nodes)
    strings = [(name, function.lineno) for each in function.decorator_list for name in list_strings(each)]
    return parameters + strings if has_computed_name else parameters


def _list_direct_parameters(parametrize: ast.Call) -> list[str]:
    """Return the names whose values a call of `parametrize` gives to the test, and not to a fixture."""
    options: dict[str | None, ast.expr] = dict(
        zip(("argnames", "argvalues", "indirect"), parametrize.args, strict=False)
    )
    options |= {each.arg: each.value for each in parametrize.keywords}
    with suppress(KeyError, TypeError, ValueError):  # A computed value, or `indirect=True`, leaves no name certain.
        indirect = ast.literal_eval(options["indirect"]) if "indirect" in options else ()
        names = re.findall(r"\w+", str(ast.literal_eval(options["argnames"])))
        return [name for name in names if name not in (indirect or ())]
    return []
