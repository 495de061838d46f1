"""Test that pods get the pins and the flash of simulated 0.2 boards, under both of the boards' schedulers."""

import pytest

from kube32_sim import Cluster
from tests.support.wired_pods import FREE_PERIPHERALS, build_claim, build_pin_pod, describe_fates, place


@pytest.fixture(params=["kube32", "kestrel"])
def start(request):
    return lambda nodes, **options: Cluster(
        clock="virtual", firmware="0.2", profile=request.param, nodes=nodes, **options
    )


def test_pod_goes_to_the_only_board_that_has_its_pin(start):
    with start("cardputer=1,generic=1,s31-coreboard=1") as cluster:
        assert place(cluster, build_pin_pod("valve", "gpio-20")) == "Running on s31-coreboard-0"
        assert place(cluster, build_pin_pod("relay", "gpio-5")) == "Running on generic-0"
        assert "3 Insufficient esp32.io/gpio-5" in place(cluster, build_pin_pod("second", "gpio-5"))


def test_pod_gets_the_pin_of_a_channel_once_that_is_released(start):
    with start("generic=1") as cluster:
        cluster.apply([build_pin_pod("probe", "adc1-channel-1"), build_pin_pod("relay", "gpio-2")])
        cluster.advance(20)
        assert describe_fates(cluster) == {
            "probe": "Running on generic-0",
            "relay": "0/1 nodes are available: 1 Insufficient esp32.io/gpio-2.",
        }
        cluster.delete("pod/probe")
        cluster.wait_for("pod/relay", "condition=Ready", timeout=10)


def test_claims_that_are_created_together_fill_the_flash_and_no_more(start):
    with start("generic=1") as cluster:
        names = [f"log-{number}" for number in range(4)]
        cluster.apply([build_claim(name, "128Ki") for name in names])
        cluster.apply([build_pin_pod(name, claim=name) for name in names])
        cluster.advance(10)
        assert list(describe_fates(cluster).values()) == [
            *["Running on generic-0"] * 3,
            "0/1 nodes are available: 1 Insufficient local storage.",
        ]


def test_large_claim_goes_to_the_card(start):
    with start("generic=1,cardputer=1") as cluster:
        cluster.apply(build_claim("logs", "1Gi"))
        assert place(cluster, build_pin_pod("logger", claim="logs")) == "Running on cardputer-0"


def test_board_reports_a_swap_of_pins_that_changes_no_amount(start):
    with start("generic=1") as cluster:
        place(cluster, build_pin_pod("old", "gpio-40"))
        cluster.fault("generic-0", "partitioned")
        cluster.delete("pod/old", grace_period=0)
        cluster.apply(build_pin_pod("new", "gpio-41", nodeName="generic-0"))
        cluster.heal("generic-0")
        cluster.advance(3)
        assert cluster.get("node/generic-0")["metadata"]["annotations"][FREE_PERIPHERALS].startswith("1/1e5fe0027fffe/")


def test_restarted_server_leaves_a_pod_the_pins_that_it_had_by_count(start, tmp_path):
    store = f"sqlite:{tmp_path / 'store.db'}"
    with start("generic=1", store=store) as cluster:
        place(cluster, build_pin_pod("first", "gpio=2"))
        place(cluster, build_pin_pod("second", "gpio=2"))  # It gets pins 3 and 4.
        cluster.delete("pod/first")
        cluster.advance(10)
    with start("generic=1", store=store) as cluster:
        cluster.advance(60)
        assert place(cluster, build_pin_pod("free", "gpio-1")) == "Running on generic-0"
        assert "Insufficient esp32.io/gpio-3" in place(cluster, build_pin_pod("taken", "gpio-3"))


@pytest.mark.parametrize(("held", "needed"), [("gpio-5", "gpio-5"), ("i2c", "i2c-bus-0"), ("gpio=9", "gpio=2")])
def test_kestrel_still_preempts_for_a_peripheral(held, needed):
    with Cluster(clock="virtual", firmware="0.2", profile="kestrel", nodes="atoms3r-cam=1") as cluster:
        cluster.apply(
            {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 9}
        )
        place(cluster, build_pin_pod("low", held))
        cluster.apply(build_pin_pod("urgent", needed, priorityClassName="high"))
        cluster.advance(60)
        fates = describe_fates(cluster)
        assert fates["urgent"] == "Running on atoms3r-cam-0"
        assert "Insufficient esp32.io/" in fates["low"]


def test_kestrel_evicts_no_pod_for_a_pin_that_the_board_lacks():
    with Cluster(clock="virtual", firmware="0.2", profile="kestrel", nodes="generic=1") as cluster:
        cluster.apply(
            {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 9}
        )
        place(cluster, build_pin_pod("low", "gpio=33"))
        assert "Insufficient esp32.io/gpio-20" in place(
            cluster, build_pin_pod("urgent", "gpio-20", priorityClassName="high")
        )
        assert describe_fates(cluster)["low"] == "Running on generic-0"


@pytest.mark.parametrize("firmware", ["baseline", "0.1"])
def test_older_firmware_gives_a_channel_and_its_pin_to_two_pods(firmware):
    with Cluster(clock="virtual", firmware=firmware, nodes="generic=1") as cluster:
        assert place(cluster, build_pin_pod("probe", "adc1-channel-1")) == "Running on generic-0"
        assert place(cluster, build_pin_pod("relay", "gpio-2")) == "Running on generic-0"
        assert FREE_PERIPHERALS not in cluster.get("node/generic-0")["metadata"]["annotations"]


def test_pod_follows_a_device_of_a_board_file(tmp_path):
    (tmp_path / "boards.toml").write_text('[kiosk]\nmemory = "128Ki"\ndevices = ["touch"]\n')
    needs = {"migration": "Auto", "placement": "hardware", "needs": "TOUCH"}
    with Cluster(
        clock="virtual", firmware="0.2", nodes="generic=1,kiosk=1", board_file=tmp_path / "boards.toml"
    ) as cluster:
        assert place(cluster, build_pin_pod("menu", annotations=needs)) == "Running on kiosk-0"
