"""Test the plugin's options and hooks without starting another pytest."""

import warnings
from pathlib import Path
from unittest.mock import Mock

import pytest

from kube32_sim.options import OptionError
from kube32_sim.testing import ApiWarning, matching, plugin, report_hooks
from kube32_sim.testing.cluster_options import build_options
from tests.support.objects import named_pod


def test_closest_marker_overrides_other_markers_and_settings(tmp_path: Path) -> None:
    settings = {"nodes": "5", "clock": "virtual", "on_unsimulated": "", "profile": "kubernetes", "strict": "true"}
    options = build_options(settings, [{"nodes": 1}, {"nodes": 3, "profile": "kube32"}], tmp_path)
    assert options.nodes == 1
    assert options.profile == "kube32"
    assert options.strict
    assert options.clock == "virtual"
    assert options.on_unsimulated == "fail"


@pytest.mark.parametrize(
    ("settings", "marker", "message"),
    [
        ({}, {"node": 3}, "kube32: unknown option node; did you mean nodes"),
        ({}, {"kubeconfig": "mine"}, "kubeconfig cannot be set"),
        ({}, {"host": "::1"}, "host cannot be set"),
        ({"seed": "many"}, {}, 'invalid value "many" for kube32_seed'),
    ],
)
def test_invalid_option_is_rejected(settings: dict[str, str], marker: dict[str, object], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        build_options(settings, [marker], Path("kubeconfig"))


def marked_item(*fixtures: str) -> Mock:
    return Mock(fixturenames=fixtures, own_markers=[pytest.mark.kube32(nodes=1).mark])


def test_marker_is_rejected_if_the_test_has_only_the_session_cluster() -> None:
    plugin.pytest_runtest_setup(marked_item("kube32_session", "kube32"))
    plugin.pytest_runtest_setup(marked_item("kube32_session", "kube32_factory"))
    with pytest.raises(pytest.fail.Exception, match="does not apply to kube32_session"):
        plugin.pytest_runtest_setup(marked_item("kube32_session"))


def test_api_warning_is_an_error_only_if_a_filter_names_it(request: pytest.FixtureRequest) -> None:
    with warnings.catch_warnings(record=True) as shown:
        warnings.resetwarnings()
        warnings.simplefilter("error")
        report_hooks._issue_warning(request.node, "first")
        warnings.simplefilter("error", ApiWarning)
        with pytest.raises(ApiWarning):
            report_hooks._issue_warning(request.node, "second")
    assert [str(warning.message) for warning in shown] == ["first"]


def test_only_failed_equality_with_a_matcher_is_explained() -> None:
    pod = named_pod("led", nodeName="a")
    matcher = matching({"spec": {"nodeName": "b"}})
    lines = plugin.pytest_assertrepr_compare("==", pod, matcher)
    assert lines[0] == "Pod led == matching(...)"
    assert 'expected: "b"' in "\n".join(lines)
    assert plugin.pytest_assertrepr_compare("==", matcher, pod) == lines
    assert plugin.pytest_assertrepr_compare("!=", pod, matcher) is None
    assert plugin.pytest_assertrepr_compare("==", pod, {}) is None
