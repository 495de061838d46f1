"""Test which marker configures a test's cluster."""

from __future__ import annotations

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


def test_closest_marker_wins_among_classes_and_parameters(suite: Suite) -> None:
    suite.write(test_it=INHERITED)
    suite.run().assert_outcomes(passed=8)
