"""Test which warnings the default output shows, and that the other formats keep all of them."""

import sys

import pytest

from kube32_sim.features.preview.output.warning_texts import TEXTS
from kube32_sim.features.preview.output.warnings import format_warnings, summarize_warnings
from kube32_sim.features.preview.warnings import SEVERITIES, PreviewWarning, Severity, Warnings
from tests.integration.features.preview.exports import node, running, service, updated, webhook, workload
from tests.integration.features.preview.helpers import requesting
from tests.support.objects import named_pod

EVERY_KIND = [PreviewWarning(kind, ("a",), ("x", "y", "z")) for kind in reversed(SEVERITIES)]
NODES = [node("a"), node("b")]


def test_every_kind_has_a_text():
    assert TEXTS.keys() == SEVERITIES.keys()
    assert len(format_warnings(EVERY_KIND)) == len(SEVERITIES)


def test_summary_has_five_lines_that_start_with_the_most_serious_and_omit_no_kind():
    warnings = [warning for warning in EVERY_KIND if warning.severity is not Severity.REASON]
    *lines, closing = summarize_warnings(warnings, "yes")
    assert (len(lines), lines[0]) == (4, "Warning: no ready pod would remain for a")
    assert all(warning.kind in closing for warning in warnings[:-4])


@pytest.mark.parametrize(
    ("verdict", "shown"), [("yes", ["risky"]), ("no", ["hopeful"]), ("number", ["risky", "hopeful"])]
)
def test_warning_gets_a_line_only_if_it_could_reverse_the_answer(verdict, shown):
    warnings = Warnings()
    warnings.add("WebhookNotCalled", "hook", "Pod/p")
    warnings.add("TaskRunning", "hopeful")
    warnings.add("PeerFailing", "risky")
    *lines, closing = summarize_warnings(warnings, verdict)
    assert [line.split()[-1] for line in lines] == shown
    assert all(name in closing for name in {"hook", "hopeful", "risky"}.difference(shown))


def test_reason_for_a_no_is_a_warning_if_the_answer_is_yes():
    (line,) = summarize_warnings([PreviewWarning("ControlPlaneLost", ("a",), ("etcd",))], "yes")
    assert line.startswith("Warning: the control plane (etcd) would stop")


def test_line_has_three_names_and_a_count_and_starts_with_system_components():
    warnings = Warnings()
    warnings.add("ServiceDown", ["a", "b", "c", "d"], lost_nodes=["n1"])
    warnings.add("ServiceDown", ["a", "kube-system/dns"], lost_nodes=["n2"])
    assert summarize_warnings(warnings, "yes") == [
        "Warning: no ready pod would remain for kube-system/dns, a, b and 2 more"
    ]


def test_dns_is_not_cut_from_a_list_of_services(preview_files):
    others = [service(name, "api", type="LoadBalancer") for name in "abc"]
    dns = updated(service("resolver", "api"), "metadata", labels={"k8s-app": "coredns"})
    assert (
        "cluster DNS"
        in preview_files([*NODES, *running("api", "a"), *others, dns], [], "--drain", "a", output="table")[2]
    )


@pytest.mark.parametrize("output", ["table", "wide", "json"])
def test_only_the_default_output_abbreviates(preview_files, output):
    existing = [*NODES, *running("api", "a"), *(service(f"s{number}", "api") for number in range(7))]
    _, result, err = preview_files(existing, [], "--drain", "a", output=output)
    assert ("default/s6" in (result["warnings"][0] if output == "json" else err)) == (output != "table")


@pytest.mark.parametrize(
    ("manifests", "question", "expected"),
    [
        ([named_pod("p", containers=requesting("9"))], (), ["POD", "p", "kube32-sim:", "Note:"]),
        ([named_pod("p"), workload("bad", -1)], (), ["POD", "p", "kube32-sim:", "Note:"]),
        ([], ("--drain", "a"), ["The", "1", "Reason:", "Note:"]),
    ],
    ids=["not placed", "rejected", "stranded"],
)
def test_answer_and_its_reasons_come_first(preview_files, monkeypatch, manifests, question, expected):
    existing = [*NODES, *running("api", "ab", containers=requesting("3")), webhook("hook")]
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stderr", sys.stdout)
        out = preview_files(existing, manifests, "--profile", "kubernetes", *question, output="table")[1]
    assert [line.split()[0] for line in out.splitlines()] == expected
