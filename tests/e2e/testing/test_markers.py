"""Test which marker configures a test's cluster, and the warning about a parameter that cannot configure it."""

from tests.support.plugin import Suite

INHERITED = """
import pytest

pytestmark = pytest.mark.kube32(nodes=9, clock="virtual", controllers="none")
one_node = pytest.mark.kube32(nodes=1)

@pytest.mark.kube32(nodes=8, board="esp32-c3")
@one_node
class Base:
    def test_nodes(self, kube32):
        assert kube32.options.nodes == self.nodes
        assert kube32.options.board == "esp32-c3"
        assert kube32.options.clock == "virtual"

class TestUnmarked(Base):
    nodes = 1

@pytest.mark.kube32(nodes=2)
class TestDecorated(Base):
    nodes = 2

@one_node
class TestSameMarkerAsGrandparent(TestDecorated):
    nodes = 1

class TestExtendedList(Base):
    pytestmark = [*Base.pytestmark, pytest.mark.kube32(nodes=3)]
    nodes = 3

class Mixin:
    pytestmark = pytest.mark.kube32(nodes=4)

class TestFirstBase(Mixin, Base):
    nodes = 4

@pytest.mark.kube32(nodes=7)
class TestOuter:
    class TestInner(TestDecorated):
        nodes = 2

    @pytest.mark.parametrize("nodes", [pytest.param(5, marks=pytest.mark.kube32(nodes=5))])
    def test_parameter_beats_class(self, kube32, nodes):
        assert kube32.options.nodes == 5

    @pytest.mark.kube32(nodes=6)
    @pytest.mark.parametrize("nodes", [pytest.param(5, marks=pytest.mark.kube32(nodes=5))])
    def test_function_beats_parameter(self, kube32, nodes):
        assert kube32.options.nodes == 6
"""

IGNORED_PARAMETERS = """
import pytest

@pytest.mark.parametrize("kube32", [{"nodes": 3}], indirect=True)
def test_own(kube32): ...

@pytest.mark.parametrize(("kube32_factory", "nodes"), [(3, 3)], indirect=["kube32_factory"])
def test_factory(kube32_factory, nodes): ...

@pytest.mark.parametrize("kube32_template", [3], indirect=True)
def test_template(kube32_template): ...

@pytest.mark.parametrize("kube32_session", [3], indirect=True)
def test_session(kube32_session): ...
"""

USED_PARAMETERS = """
import pytest

@pytest.mark.parametrize("kube32", [3])
def test_direct(kube32):
    assert kube32 == 3

@pytest.mark.parametrize("nodes", [pytest.param(3, marks=pytest.mark.kube32(nodes=3))])
def test_remedy(kube32, nodes):
    assert kube32.options.nodes == 3

@pytest.mark.parametrize("kube32", [pytest.param(None, marks=pytest.mark.kube32(nodes=3))], indirect=True)
def test_only_marks(kube32):
    assert kube32.options.nodes == 3

class TestOverride:
    @pytest.fixture
    def kube32(self, kube32, request):
        kube32.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": request.param}})
        return kube32

    @pytest.mark.parametrize("kube32", ["shop"], indirect=True)
    def test_it(self, kube32):
        kube32.get("namespace/shop")
"""


def test_closest_marker_wins_among_classes_and_parameters(suite: Suite) -> None:
    suite.write(test_it=INHERITED)
    suite.run().assert_outcomes(passed=8)


def test_only_parameters_that_our_fixtures_ignore_get_a_warning(suite: Suite) -> None:
    suite.write(test_ignored=IGNORED_PARAMETERS, test_used=USED_PARAMETERS)
    result = suite.run()
    result.assert_outcomes(passed=8, warnings=4)
    result.stdout.fnmatch_lines(
        [
            "*test_ignored.py:*: the kube32 fixture ignores *pytest.param(3, marks=pytest.mark.kube32(nodes=3))*",
            "*test_ignored.py:*: the kube32_factory fixture ignores *",
            "*test_ignored.py:*: the kube32_template fixture ignores *",
            "*test_ignored.py:*: the kube32_session fixture ignores *",
        ]
    )


WITHOUT_FIXTURE_INFO = """
import pytest

@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    # pytest itself still needs the attribute, so it is missing only while the plugins make a report.
    with pytest.MonkeyPatch.context() as patch:
        patch.delattr(item, "_fixtureinfo")
        yield
"""


def test_project_without_our_fixtures_needs_no_private_name_of_pytest(suite: Suite) -> None:
    suite.write(
        conftest=WITHOUT_FIXTURE_INFO,
        test_it="""
        import pytest

        @pytest.fixture
        def board(request):
            return request.param

        @pytest.mark.parametrize(("number", "board", "kube32_version"), [(1, "esp32", "0.3")], indirect=["board"])
        def test_it(number, board, kube32_version): ...
        """,
    )
    suite.run().assert_outcomes(passed=1, warnings=0)
