"""Test which warnings the default output shows, and that the other formats keep all of them."""

import sys

import pytest

from kube32_sim.features.preview.output.warnings import summarize_warnings
from kube32_sim.features.preview.warnings import Kind, Warnings
from tests.integration.features.preview.exports import (
    build_object,
    namespace,
    running,
    service,
    updated,
    webhook,
    workload,
)
from tests.integration.features.preview.helpers import DRAIN, NODES, requesting, status_of
from tests.support.objects import named_pod


def test_summary_shows_the_four_most_serious_kinds_and_describes_the_others():
    warnings = Warnings()
    for kind in (Kind.VOLUME_DETACH, Kind.EMPTY_DIR_DATA, Kind.PEER_FAILING, Kind.BUDGET_VIOLATED):
        warnings.add(kind, "a")
    warnings.add(Kind.VICTIM_STRANDED, "b")
    warnings.add(Kind.SERVICE_DOWN, "c")
    first, _, _, _, closing = summarize_warnings(warnings, "yes")
    assert first == "Warning: no ready pod would remain for c"
    assert closing.endswith("shows warnings about data in emptyDir volumes (a) and volumes that must detach (a)")


@pytest.mark.parametrize(("kind", "field", "lines"), [(Kind.NO_PODS, "reason", 4), (Kind.SERVER, "text", 6)])
def test_one_kind_may_use_all_four_lines_but_the_server_has_no_limit(kind, field, lines):
    warnings = Warnings()
    for text in "abcdef":
        warnings.add(kind, "Deployment/web", **{field: text})
    assert len(summarize_warnings(warnings, "no")) == lines


@pytest.mark.parametrize(
    ("verdict", "shown"), [("yes", ["risky"]), ("no", ["hopeful"]), ("number", ["risky", "hopeful"])]
)
def test_warning_gets_a_line_only_if_it_could_reverse_the_answer(verdict, shown):
    warnings = Warnings()
    warnings.add(Kind.WEBHOOK_NOT_CALLED, "hook", request="Pod/p")
    warnings.add(Kind.SCHEDULED_FIRST, "hopeful")
    warnings.add(Kind.PEER_FAILING, "risky")
    *lines, closing = summarize_warnings(warnings, verdict)
    assert [line.split()[-1] for line in lines] == shown
    assert all(name in closing for name in {"hook", "hopeful", "risky"}.difference(shown))


def test_reason_for_a_no_is_a_warning_if_the_answer_is_yes():
    warnings = Warnings()
    warnings.add(Kind.CONTROL_PLANE_LOST, "a", components="etcd")
    (line,) = summarize_warnings(warnings, "yes")
    assert line.startswith("Warning: the control plane (etcd) would stop")


def test_line_has_three_names_and_a_count_and_starts_with_system_components():
    warnings = Warnings()
    warnings.add(Kind.SERVICE_DOWN, ["a", "b", "c", "d"], lost_nodes=["n1"])
    warnings.add(Kind.SERVICE_DOWN, ["a", "kube-system/dns"], lost_nodes=["n2"])
    assert summarize_warnings(warnings, "yes") == [
        "Warning: no ready pod would remain for kube-system/dns, a, b and 2 more"
    ]


def test_dns_is_not_cut_from_a_list_of_services(passing_preview):
    others = [service(name, "api", type="LoadBalancer") for name in "abc"]
    dns = updated(service("resolver", "api"), "metadata", labels={"k8s-app": "coredns"})
    err = passing_preview([*NODES, *running("api", "a"), *others, dns], [], "--drain", "a", output="table")
    assert "cluster DNS" in err


def test_only_the_default_output_abbreviates(preview_files):
    existing = [*NODES, *running("api", "a"), *(service(f"s{number}", "api") for number in range(7))]
    assert "default/s6" not in preview_files(existing, [], *DRAIN, output="table").stderr
    assert "default/s6" in preview_files(existing, [], *DRAIN, output="wide").stderr
    assert "default/s6" in status_of(preview_files(existing, [], *DRAIN))["warnings"][0]


@pytest.mark.parametrize(
    ("manifests", "question", "expected"),
    [
        ([named_pod("p", containers=requesting("9"))], (), ["POD", "p", "kube32-sim:", "Note:"]),
        ([named_pod("p"), workload("bad", -1)], (), ["POD", "p", "kube32-sim:", "Note:"]),
        ([], ("--drain", "a"), ["No.", "The", "Reason:", "Note:"]),
    ],
    ids=["not placed", "rejected", "stranded"],
)
def test_answer_and_its_reasons_come_first(preview_files, monkeypatch, manifests, question, expected):
    existing = [*NODES, *running("api", "ab", containers=requesting("3")), webhook("hook")]
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stderr", sys.stdout)
        out = preview_files(existing, manifests, "--profile", "kubernetes", *question, output="table").stdout
    assert [line.split()[0] for line in out.splitlines()] == expected


@pytest.mark.parametrize("profile", ["kubernetes", "kestrel"])
def test_warning_of_admission_is_shown(passing_preview, profile):
    labeled = namespace("default", labels={"pod-security.kubernetes.io/warn": "restricted"})
    err = passing_preview([*NODES, labeled], [named_pod("p")], "--profile", profile)
    assert "Warning: Pod/p: would violate PodSecurity" in err


def test_real_cluster_gets_no_warning_about_what_the_simulator_lacks(passing_preview):
    assert "Warning" not in passing_preview(NODES, [build_object("networking.k8s.io/v1", "NetworkPolicy", "n")])
