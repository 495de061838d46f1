"""Which projects and command lines begin isolation before anything is imported."""

import ast
import sys
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent, indent

import pytest

from kube32_sim.testing.isolation.evidence import find_evidence
from kube32_sim.testing.isolation.sources import Source

Files = dict[str, str | bytes]
Decide = Callable[..., str | None]
SIMULATED = "def test_it(kube32): ..."
REAL = "def test_it(): ..."
USES_CLUSTER = "def test_it(cluster): ..."
FIXTURES = """
import pytest

@pytest.fixture
def cluster(base): ...

@pytest.fixture(name="base")
def start_base(kube32_session): ...

@pytest.fixture
def production(): ...
"""
REAL_FIXTURE = "import pytest\n@pytest.fixture\ndef cluster(): ..."
AUTOUSE = "import pytest\n@pytest.fixture(autouse=True)\ndef cluster(kube32): ..."
UNDECORATED = "import pytest\ndef start(kube32): ...\n"
HELPERS = """
from kube32_sim import Cluster

def start():
    return Cluster()

def connect(): ...
"""


@pytest.fixture
def decide(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> Decide:
    """Return a function that writes a project, and decides on it without importing any of its files."""
    monkeypatch.setattr("_pytest.config.PytestPluginManager._set_initial_conftests", lambda *_, **__: None)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def run(files: Files, *arguments: str, unparsed: str = "") -> str | None:
        for name, content in ({"pytest.ini": "[pytest]"} | files).items():
            path = pytester.path / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else dedent(content).encode())
        config = pytester.parseconfig(*arguments)
        return find_evidence(config, config.option.file_or_dir, unparsed=unparsed.split())

    return run


@pytest.mark.parametrize(
    "source",
    [
        SIMULATED,
        "async def test_it(*, kube32_factory): ...",
        "class TestIt:\n    def test_it(self, kube32_session): ...",
        "import pytest\n@pytest.mark.usefixtures('tmp_path', 'kube32')\ndef test_it(): ...",
        "import pytest\npytestmark = [pytest.mark.usefixtures('kube32_session')]",
        "import pytest\nNEEDED = ['kube32']\npytestmark = pytest.mark.usefixtures(*NEEDED)",
        "import pytest as pt\npytestmark = pt.mark.kube32(nodes=1)",
        "from pytest import mark as m\n@m.kube32\nclass TestIt: ...",
        "from pytest import fixture as f\n@f\ndef cluster(kube32): ...",
        "import pytest_trio\n@pytest_trio.trio_fixture\nasync def cluster(kube32): ...",
        f"def describe_board():\n    def describe_led():\n        {SIMULATED}",
        "def test_it(request): request.getfixturevalue('kube32')",
        "@parametrize('name', ['kube32', 'kube32_session'])\ndef test_it(request, name): request.getfixturevalue(name)",
        "@fixture(params=['kube32'])\ndef cluster(request): request.getfixturevalue(request.param)\n" + USES_CLUSTER,
        "from kube32_sim import Cluster as Sim\ndef test_it(): Sim()",
        "import kube32_sim as sim\ndef test_it(): sim.Cluster()",
        "import kube32_sim.testing\ndef test_it(): kube32_sim.Cluster()",
        "from kube32_sim import *\ndef test_it(): Cluster()",
        "def test_it():\n    from kube32_sim import Cluster\n    Cluster()",
        "import pytest\nsim = pytest.importorskip('kube32_sim')\ndef test_it(): sim.Cluster()",
        "try:\n    from kube32_sim import Cluster\nexcept ImportError: ...\nelse:\n    def test_it(): Cluster()",
        "def test_it(kube32)\n    pass",
        "PATTERN = '\\d'\n" + SIMULATED,
        f"# coding: latin-1\n# \xe9\n{SIMULATED}".encode("latin-1"),
        SIMULATED.encode("utf-8-sig"),
        SIMULATED.encode("utf-16"),
    ],
)
def test_use_in_a_test_file_is_evidence(decide: Decide, source: str | bytes) -> None:
    assert decide({"test_it.py": source})


@pytest.mark.parametrize(
    "source",
    [
        "# def test_it(kube32): ...",
        "def test_it():\n    '''Unlike kube32 and pytest.mark.kube32, this is real.'''",
        "def test_it():\n    kube32 = connect('kube32')\n    assert kube32.labels['kube32.io/board']",
        "def describe(kube32): ...",
        "def test_it(kube32=None, kube32_url=None): ...",
        "import pytest\n@pytest.mark.parametrize('name, kube32', [(1, 2)])\ndef test_it(name, kube32): ...",
        "@parametrize('name', ['kube32'])\ndef test_it(request, name): request.getfixturevalue('board')",
        "import pytest\n@pytest.mark.kube32_hardware\ndef test_it(): ...",
        "import kube32_sim\ndef test_it(): assert kube32_sim.__version__",
        "from kube32_sim import Cluster",
        "from cassandra import Cluster  # not kube32_sim\ndef test_it(): Cluster()",
        "def test_it(  # kube32",
        b"\xff\xfe\x00\x80",
    ],
)
def test_mention_is_no_evidence(decide: Decide, source: str | bytes) -> None:
    assert not decide({"test_it.py": source})


@pytest.mark.parametrize(
    "files",
    [
        {"conftest.py": FIXTURES, "a/b/test_it.py": USES_CLUSTER},
        {"conftest.py": AUTOUSE, "test_it.py": REAL},
        {"conftest.py": FIXTURES, "pytest.ini": "[pytest]\nusefixtures = cluster", "test_it.py": REAL},
        {"pytest.ini": "[pytest]\nusefixtures = kube32", "test_it.py": REAL},
        {
            "conftest.py": FIXTURES,
            "a/conftest.py": REAL_FIXTURE.replace("()", "(cluster)"),
            "a/test_it.py": USES_CLUSTER,
        },
        {
            "conftest.py": REAL_FIXTURE + "\n@pytest.fixture\ndef client(cluster): ...",
            "a/conftest.py": FIXTURES,
            "a/test_it.py": "def test_it(client): ...",
        },
        {"conftest.py": "from shared import *", "shared.py": FIXTURES, "test_it.py": USES_CLUSTER},
        {"conftest.py": "from acme import fixture as f\n@f\ndef cluster(kube32): ...", "test_it.py": USES_CLUSTER},
        {
            "shared.py": "import acme\n@acme.fixture\ndef cluster(kube32): ...",
            "test_it.py": f"from shared import cluster\n{USES_CLUSTER}",
        },
        {
            "shared.py": "def start(request): return request.getfixturevalue('kube32')",
            "test_it.py": "import shared\ndef test_it(request): shared.start(request)",
        },
        {"conftest.py": "pytest_plugins = [\n'a.shared',\n]", "a/shared.py": FIXTURES, "test_it.py": USES_CLUSTER},
        {"conftest.py": HELPERS + "def pytest_configure(): start()", "test_it.py": REAL},
        {"conftest.py": HELPERS + "start().__enter__()", "test_it.py": REAL},
        {"conftest.py": HELPERS + REAL_FIXTURE.replace("...", "start()"), "test_it.py": USES_CLUSTER},
        {"a/helpers.py": HELPERS, "a/test_it.py": "from . import helpers\ndef test_it(): helpers.start()"},
        {"src/app/sim.py": HELPERS, "test_it.py": "from app.sim import (\n  start as s,\n)\ndef test_it(): s()"},
        {"base.py": f"class Base:\n    {SIMULATED}", "test_it.py": "import base\nclass TestIt(base.Base): ..."},
        {"shared.py": SIMULATED, "test_it.py": "from shared import *"},
        {"marks.py": "from pytest import mark\nbig = mark.kube32", "test_it.py": f"import marks\n@marks.big\n{REAL}"},
        {"conftest.py": UNDECORATED + "cluster = pytest.fixture(start)", "test_it.py": USES_CLUSTER},
        {"conftest.py": UNDECORATED + "other = pytest.fixture(start, name='cluster')", "test_it.py": USES_CLUSTER},
        {"conftest.py": UNDECORATED + "cluster = pytest.fixture(autouse=True)(start)", "test_it.py": REAL},
        {"conftest.py": HELPERS + "import pytest\ncluster = pytest.fixture(start)", "test_it.py": USES_CLUSTER},
        {
            "shared.py": UNDECORATED + "cluster = pytest.fixture(start)",
            "test_it.py": f"from shared import cluster\n{USES_CLUSTER}",
        },
    ],
)
def test_use_through_another_file_is_evidence(decide: Decide, files: Files) -> None:
    assert decide(files)


@pytest.mark.parametrize(
    "files",
    [
        {"conftest.py": FIXTURES, "test_it.py": "def test_it(production):\n    cluster = 1"},
        {"conftest.py": FIXTURES, "a/conftest.py": REAL_FIXTURE, "a/test_it.py": USES_CLUSTER},
        {"conftest.py": AUTOUSE, "test_it.py": f"{REAL_FIXTURE}\n{USES_CLUSTER}"},
        {"a/conftest.py": AUTOUSE, "b/test_it.py": USES_CLUSTER},
        {"conftest.py": UNDECORATED + "cluster = pytest.fixture(start)", "test_it.py": "def test_it(start): ..."},
        {"conftest.py": UNDECORATED + "cluster = print(start)", "test_it.py": USES_CLUSTER},
        {"conftest.py": HELPERS + REAL_FIXTURE.replace("...", "start()"), "test_it.py": REAL},
        {"conftest.py": "pytest_plugins = ['kube32_sim.testing.plugin']", "test_it.py": REAL},
        {"helpers.py": HELPERS, "test_it.py": "from helpers import *\ndef test_it(): connect()"},
        {
            "a/__init__.py": "from .native import *\nfrom . import b  # kube32",
            "a/b.py": "from a import *",
            "test_it.py": "from a import *\ndef test_it(): b.run(native)",
        },
    ],
)
def test_unused_code_in_another_file_is_no_evidence(decide: Decide, files: Files) -> None:
    assert not decide(files)


MOCK = "from unittest import mock\nfrom unittest.mock import patch as p\n"
IN_CLASS = f"class TestIt:\n    {SIMULATED.replace('(', '(self, ')}"
OWN = "import pytest\n@pytest.fixture\ndef kube32(): ...\n"
OWN_IN_CLASS = f"{IN_CLASS}\n    @pytest.fixture\n    def kube32(self): ..."
CLIENT = "import pytest\n@pytest.fixture\ndef client(kube32): ..."
APP = "import pytest\ndef test_connection(kube32): ...\nclass Client:\n    def test_link(self, kube32): ..."
FACTORY = "def make():\n    def test_it(kube32): ...\n    return test_it"


@pytest.mark.parametrize(
    "source",
    [
        "from kube32_sim import Cluster\ndef test_it(board: Cluster | None) -> Cluster: ...",
        "import kube32_sim\ntype Board = kube32_sim.Cluster\nclass Rig:\n    board: kube32_sim.Cluster",
        f"{MOCK}@mock.patch('app.kube32')\n{SIMULATED}",
        f"{MOCK}@p.object(app, 'kube32', autospec=True)\n@p('app.a')\ndef test_it(a, kube32, tmp_path): ...",
        f"{MOCK}@p('app.kube32')\n{IN_CLASS}",
        f"@pytest.mark.parametrize('kube32', [1])\n{IN_CLASS}",
        f"{IN_CLASS}\n    pytestmark = pytest.mark.parametrize('kube32', [1])",
        f"pytestmark = [pytest.mark.parametrize(['kube32'], [[1]])]\n{SIMULATED}",
        f"boards = pytest.mark.parametrize('kube32', [1])\n@boards\n{SIMULATED}",
        f"@pytest.mark.parametrize(argnames='kube32', argvalues=[1], indirect=False)\n{SIMULATED}",
        "@pytest.mark.parametrize('a,kube32', [(1, 2)], indirect=['a'])\ndef test_it(a, kube32): ...",
        OWN + SIMULATED,
        OWN_IN_CLASS,
    ],
)
def test_annotation_or_argument_from_elsewhere_is_no_evidence(decide: Decide, source: str) -> None:
    assert not decide({"test_it.py": source})


@pytest.mark.parametrize(
    "source",
    [
        "from kube32_sim import Cluster\ndef test_it():\n    board: Cluster = Cluster()",
        f"{MOCK}@mock.patch('app.a')\ndef test_it(a, kube32): ...",
        f"{MOCK}@p('app.a', 1)\n@p('app.b', new=1)\n@p.object(app, 'c', 1)\n@p.dict(d)\n@dispatch(1)\n{SIMULATED}",
        f"{MOCK}@p('app.a')\nclass TestIt:\n    @pytest.fixture\n    def cluster(self, kube32): ...",
        f"@pytest.mark.parametrize('kube32', [1])\n{IN_CLASS}\n{SIMULATED}",
        f"@pytest.mark.parametrize('kube32', [1], True)\n{SIMULATED}",
        f"@pytest.mark.parametrize('kube32', [1], indirect=['kube32'])\n{SIMULATED}",
        f"@pytest.mark.parametrize('kube32', [1], indirect=SIMULATE)\n{SIMULATED}",
        f"@pytest.mark.parametrize('kube32', [1], **OPTIONS)\n{SIMULATED}",
        f"{MOCK}@p(*TARGET_AND_VALUE)\n{SIMULATED}",
        f"{MOCK}@p('app.a')\nclass TestOuter:\n{indent(IN_CLASS, '    ')}",
        f"if REAL:\n    pytestmark = pytest.mark.parametrize('kube32', [1])\n{SIMULATED}",
        OWN.replace("()", "(kube32)") + SIMULATED,
        OWN.replace("()", "(kube32_session)") + SIMULATED,
        f"{OWN}@pytest.mark.kube32\n{SIMULATED}",
        f"{OWN_IN_CLASS}\n{SIMULATED}",
        OWN_IN_CLASS.replace("(self)", "(self, kube32)"),
    ],
)
def test_use_beside_an_argument_from_elsewhere_is_evidence(decide: Decide, source: str) -> None:
    assert decide({"test_it.py": source})


@pytest.mark.parametrize(
    "files",
    [
        {"app.py": APP, "test_it.py": "import app\ndef test_it(): app.test_connection(app.Client())"},
        {"app.py": APP, "test_it.py": "from app import test_connection as check\ndef run(): check(1)"},
        {"app.py": APP, "test_it.py": "import app\nUP = app.test_connection(1)\nclass TestIt:\n    c = app.Client()"},
        {"app.py": APP, "conftest.py": "import app\napp.test_connection(1)", "test_it.py": REAL},
        {"app.py": APP, "pytest.ini": "[pytest]\naddopts = --doctest-modules"},
        {"conftest.py": OWN, "test_it.py": SIMULATED},
        {"conftest.py": OWN.replace("(): ...", "(request): request.getfixturevalue('rig')"), "test_it.py": SIMULATED},
        {"conftest.py": OWN + CLIENT, "test_it.py": "def test_it(client): ..."},
        {"conftest.py": "from boards import kube32", "boards.py": OWN, "test_it.py": SIMULATED},
        {"conftest.py": "pytest_plugins = ['boards']", "boards.py": OWN, "test_it.py": SIMULATED},
        {"conftest.py": CLIENT, "test_it.py": "@pytest.mark.parametrize('kube32', [1])\ndef test_it(client): ..."},
    ],
)
def test_projects_own_function_or_fixture_is_no_evidence(decide: Decide, files: Files) -> None:
    assert not decide(files)


@pytest.mark.parametrize(
    "files",
    [
        {"app.py": APP, "test_it.py": "from app import test_connection"},  # pytest collects it.
        {"shared.py": FACTORY, "test_it.py": "import shared\ntest_it = shared.make()"},
        {"shared.py": FACTORY, "test_it.py": "import shared\nglobals().update(test_it=shared.make())"},
        {"a/conftest.py": OWN, "b/test_it.py": SIMULATED},
        {"conftest.py": "if REAL:\n    @pytest.fixture\n    def kube32(): ...", "test_it.py": SIMULATED},
        {"conftest.py": "if REAL:\n    from boards import *", "boards.py": OWN, "test_it.py": SIMULATED},
        {"conftest.py": "pytest_plugins = ['boards'] if REAL else []", "boards.py": OWN, "test_it.py": SIMULATED},
        {"conftest.py": HELPERS + OWN.replace("...", "start()"), "test_it.py": SIMULATED},
        {"conftest.py": OWN.replace("(): ...", "(request): request.getfixturevalue(NAME)"), "test_it.py": SIMULATED},
    ],
)
def test_use_beside_a_projects_own_function_or_fixture_is_evidence(decide: Decide, files: Files) -> None:
    assert decide(files)


@pytest.mark.parametrize(
    ("files", "place"),
    [
        ({"test_it.py": f"{REAL}\n{SIMULATED}\n{SIMULATED}"}, "test_it.py:2"),
        ({"conftest.py": FIXTURES, "test_it.py": USES_CLUSTER}, "conftest.py:8"),
        ({"helpers.py": HELPERS, "test_it.py": "import helpers\ndef test_it(): helpers.start()"}, "helpers.py:5"),
        ({"helpers.py": HELPERS, "test_it.py": "import helpers\ndef test_it(): helpers.Cluster()"}, "helpers.py:2"),
    ],
)
def test_evidence_is_the_line_that_names_the_simulator(decide: Decide, files: Files, place: str) -> None:
    assert decide(files) == str(Path.cwd() / place)


def test_application_is_examined_once_for_all_test_files(decide: Decide, monkeypatch: pytest.MonkeyPatch) -> None:
    examined = []
    expand_use = Source.expand_use
    monkeypatch.setattr(Source, "expand_use", lambda use: examined.append(use) or expand_use(use))
    module = "import app{0}, pytest\nBOARD = 'kube32'\ndef run(): app{0}.run()"
    files: Files = {f"app{number}.py": module.format((number + 1) % 20) for number in range(20)}
    files |= {f"test_{number}.py": f"import app{number}\ndef test_it(): app{number}.run()" for number in range(20)}
    assert not decide(files)
    assert 40 < len(examined) == len(set(examined))


def test_application_that_does_not_import_pytest_is_not_parsed(decide: Decide, monkeypatch: pytest.MonkeyPatch) -> None:
    parsed = []
    parse = ast.parse
    monkeypatch.setattr(
        ast, "parse", lambda source, *args, **named: parsed.append(source) or parse(source, *args, **named)
    )
    app = b"BOARD = 'kube32'\ndef fixture(settings): return settings.kube32"
    test = b"import app, pytest\ndef test_it(): app.fixture(None)"
    assert not decide({"app.py": app, "test_it.py": test})
    assert test in parsed
    assert app not in parsed


@pytest.mark.slow
def test_chain_of_deferred_imports_may_be_deeper_than_the_stack(decide: Decide) -> None:
    files: Files = {
        f"app{each}.py": f"def start():\n    from app{each + 1} import start as s; s()" for each in range(1500)
    }
    assert decide(files | {"app1500.py": HELPERS, "test_it.py": "from app0 import start\ndef test_it(): start()"})


MIXED: Files = {"pkg/__init__.py": "1 / 0", "pkg/sim/test_a.py": SIMULATED, "pkg/real/test_b.py": REAL}


@pytest.mark.parametrize(
    "command",
    [
        "",
        "pkg",
        "pkg/real pkg/sim",
        "pkg/sim/test_a.py::test_other[a::b]",
        "-k other",
        "--lf",
        "--deselect pkg/sim",
        "--pyargs pkg",
        "--pyargs pkg.sim.test_a::test_other",
        "--pyargs pkg/sim",
        "--pyargs -o testpaths=pkg.sim",
        "-o testpaths=pkg/s*",
        "-o testpaths=missing",
        "-o norecursedirs=sim pkg/sim",
        "-o python_files=check_*.py pkg/sim/test_a.py",
    ],
)
def test_run_that_names_a_file_with_a_use_is_isolated(decide: Decide, command: str) -> None:
    assert decide(MIXED, *command.split())


@pytest.mark.parametrize(
    "command",
    [
        "pkg/real",
        "pkg/real/test_b.py::test_it",
        "--pyargs pkg.real",
        "--ignore pkg/sim",
        "--ignore=pkg/sim/test_a.py",
        "--ignore-glob *_a.py",
        "-o norecursedirs=sim",
        "-o norecursedirs=pkg/sim",
        "-o testpaths=pkg/real",
        "-o python_files=*_b.py",
    ],
)
def test_run_that_leaves_out_that_file_is_not_isolated(decide: Decide, command: str) -> None:
    assert not decide(MIXED, *command.split())


@pytest.mark.parametrize(
    "files",
    [
        {".hidden/test_it.py": SIMULATED},
        {"env/pyvenv.cfg": "", "env/test_it.py": SIMULATED},
        {"conftest.py": "collect_ignore = ['sim']", "sim/test_it.py": SIMULATED},
        {"conftest.py": "collect_ignore_glob = ['*_it.py']", "sim/test_it.py": SIMULATED},
        {"demo.py": SIMULATED},
    ],
)
def test_file_that_pytest_does_not_collect_is_no_evidence(decide: Decide, files: Files) -> None:
    assert not decide(files)


@pytest.mark.parametrize(
    ("name", "command"),
    [("test_it.txt", ""), ("guide.rst", "guide.rst"), ("a.md", "--doctest-glob=*.md"), ("app.py", "--doctest-modules")],
)
def test_doctests_are_isolated_by_their_conftest(decide: Decide, name: str, command: str) -> None:
    doctest: Files = {name: "'''\nkube32\n>>> 1\n1\n'''"}
    assert not decide(doctest | {"conftest.py": FIXTURES}, *command.split())
    assert decide(doctest | {"conftest.py": AUTOUSE}, *command.split())


def test_file_that_is_ignored_only_under_a_condition_is_evidence(decide: Decide) -> None:
    assert decide({"conftest.py": "if 0:\n    collect_ignore = ['sim']", "sim/test_it.py": SIMULATED})


def test_value_of_an_undeclared_option_does_not_hide_the_tests(decide: Decide) -> None:
    assert decide(MIXED | {"data/a.json": ""}, "data", unparsed="--data data")
    assert not decide(MIXED, "pkg/real", unparsed="--slow pkg/real")


OPTIONS = """
def pytest_addoption(parser):
    parser.addoption("--repository", default=".")
    parser.getgroup("app").addoption("--slow", action="store_true")
"""


def test_directory_after_an_option_with_a_value_names_no_tests(decide: Decide) -> None:
    assert not decide(MIXED | {"conftest.py": OPTIONS}, "pkg/real", ".", unparsed="pkg/real --repository .")


@pytest.mark.parametrize(
    ("arguments", "unparsed"),
    [("pkg/real .", "pkg/real --slow ."), ("pkg/real", "--repository pkg/real"), (". .", ". --repository .")],
)
def test_value_of_a_declared_option_does_not_hide_the_tests(decide: Decide, arguments: str, unparsed: str) -> None:
    assert decide(MIXED | {"conftest.py": OPTIONS}, *arguments.split(), unparsed=unparsed)


@pytest.mark.skipif(sys.platform == "win32", reason="creating a link needs a privilege")
def test_cycle_of_links_is_walked_once(decide: Decide) -> None:
    for name in "ab":
        Path(name).symlink_to(".")
    assert not decide({"test_it.py": REAL})
