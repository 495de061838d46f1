"""Test that `why` and a preview's explanation name the pin or the storage that a pod lacks."""

import json

import pytest

from kube32_sim import Cluster
from tests.support.wired_pods import build_claim, build_pin_pod, place

SENSOR = {"i2c-device": "bus=0,addr=0x76"}


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=1") as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("holder", "pod", "expected"),
    [
        ({"requests": "adc1-channel-1"}, {"requests": "gpio-2"}, "GPIO 2 is held by pod default/holder"),
        (
            {"requests": "gpio-2"},
            {"requests": "adc1-channel-1"},
            "GPIO 2, which adc1-channel-1 needs, is held by pod default/holder",
        ),
        ({"annotations": SENSOR}, {"requests": "gpio-8"}, "GPIO 8 is held by pod default/holder"),
        ({"annotations": SENSOR}, {"annotations": SENSOR}, "the I2C device i2c0/0x76 is held by pod default/holder"),
        ({"requests": "gpio-17"}, {"requests": "uart-1"}, "GPIO 17, which uart-1 needs, is held by pod default/holder"),
        (
            {"requests": "gpio=2"},
            {"requests": "gpio-1"},
            "GPIO 1 is held by pod default/holder, with a request by count",
        ),
        ({"requests": "gpio=2"}, {"requests": "gpio-20"}, "GPIO 20 is absent, or is reserved for the board itself"),
        (
            {"requests": "gpio=9"},
            {"requests": "adc=2"},
            "the pod needs 2 of esp32.io/adc by count, but 1 would be free",
        ),
        ({}, {"requests": "uart-2"}, "uart-2 has no default pins; set the annotation kube32.io/uart-2"),
        ({}, {"requests": "gpio-8 i2c"}, "GPIO 8, which i2c-bus-0 needs, is already taken by another request"),
    ],
)
def test_why_names_the_pin_and_its_holder(cluster, run_cli, holder, pod, expected):
    place(cluster, build_pin_pod("holder", **holder))
    place(cluster, build_pin_pod("waiting", **pod))
    assert f"on node generic-0, {expected}" in run_cli("why", "pod/waiting", "--server", cluster.url).stdout


def test_why_does_not_blame_a_pin_for_another_rejection(cluster, run_cli):
    place(cluster, build_pin_pod("waiting", "gpio-20", nodeSelector={"site": "barn"}))
    assert "GPIO" not in run_cli("why", "pod/waiting", "--server", cluster.url).stdout


def test_why_names_the_pin_of_a_workload(cluster, run_cli):
    template = build_pin_pod("valve", "gpio-4")
    spec = {
        "replicas": 2,
        "selector": {"matchLabels": {"app": "valve"}},
        "template": {"metadata": {"labels": {"app": "valve"}}, "spec": template["spec"]},
    }
    cluster.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "valve"}, "spec": spec})
    cluster.advance(10)
    assert "GPIO 4 is held by pod default/valve-" in run_cli("why", "deployment/valve", "--server", cluster.url).stdout


def test_why_names_the_space_that_a_claim_lacks(cluster, run_cli):
    cluster.apply([build_claim("old", "300Ki"), build_claim("new", "100Ki")])
    place(cluster, build_pin_pod("holder", claim="old"))
    place(cluster, build_pin_pod("waiting", claim="new"))
    assert (
        "claim new needs 100Ki, and node generic-0 comes closest with 84Ki: its flash storage has 384Ki, and 300Ki is "
        "reserved by claim default/old"
    ) in run_cli("why", "pod/waiting", "--server", cluster.url).stdout


def test_why_says_that_an_oversized_claim_blocks_its_board(cluster, run_cli):
    claim = build_claim("huge", "1Gi")
    claim["metadata"]["annotations"] = {"volume.kubernetes.io/selected-node": "generic-0"}
    assert "takes no new claim" not in run_cli("why", "node/generic-0", "--server", cluster.url).stdout
    cluster.apply(claim)
    assert (
        "node generic-0 takes no new claim: its flash storage has 384Ki, and 1Gi is reserved by claim default/huge"
    ) in run_cli("why", "node/generic-0", "--server", cluster.url).stdout


def test_preview_explains_who_holds_the_pin_and_offers_to_delete_it(cluster, run_cli, tmp_path):
    place(cluster, build_pin_pod("probe", "adc1-channel-1"))
    (tmp_path / "relay.json").write_text(json.dumps(build_pin_pod("relay", "gpio-2")))
    result = run_cli("preview", "--server", cluster.url, "-f", str(tmp_path / "relay.json"), "--explain", "relay")
    assert "on node generic-0, GPIO 2 is held by pod default/probe" in result.stdout
    assert "delete pod default/probe" in result.stdout
