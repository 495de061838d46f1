"""Play each scenario on the simulator, and compare its facts with those that kube32 gave."""

import pytest

from tests.conformance.kube32.differences import collect_kept_facts, find_mismatches, load_differences
from tests.conformance.kube32.recordings import list_firmwares, load_recording
from tests.conformance.kube32.scenario import list_scenarios
from tests.conformance.kube32.simulator import Simulator
from tests.support.documents import Page

CASES = [
    (scenario, firmware, mode)
    for firmware in list_firmwares()
    for scenario in list_scenarios(firmware)
    for mode in scenario.modes
]


def is_slow(scenario, firmware, mode):
    # Without `--strict`, a general scenario mostly repeats on a release what it shows on the baseline.
    is_repeat = scenario.firmwares is None and len(scenario.modes) > 1 and mode == "default" and firmware != "baseline"
    return scenario.is_slow or is_repeat


@pytest.mark.parametrize(
    ("scenario", "firmware", "mode"),
    [
        pytest.param(
            case, *server, id="-".join([case.name, *server]), marks=pytest.mark.slow if is_slow(case, *server) else ()
        )
        for case, *server in CASES
    ],
)
def test_simulator_gives_the_recorded_facts(scenario, firmware, mode, tmp_path):
    ours = Simulator(scenario.setup, tmp_path, firmware=firmware, mode=mode).play(scenario.play)
    real = load_recording(firmware)[scenario.name]
    mismatches = list(find_mismatches(real, ours, collect_kept_facts(scenario.name, firmware, mode)))
    if mismatches:
        pytest.fail("\n".join(mismatches), pytrace=False)


@pytest.mark.parametrize("firmware", list_firmwares())
def test_recordings_are_those_of_the_scenarios(firmware):
    names = {scenario.name for scenario in list_scenarios(firmware)}
    assert load_recording(firmware).keys() == names, "run `python -m tools.record_kube32`"


def test_each_listed_difference_belongs_to_a_scenario_that_is_played():
    for difference in load_differences():
        played = {scenario.name for scenario, firmware, mode in CASES if difference.applies_to(firmware, mode)}
        assert difference.facts.keys() <= played, difference.reason


@pytest.mark.parametrize(
    ("ours", "kept", "expected"),
    [
        ({"code": 1}, {}, []),
        ({"code": 2}, {"code": 2}, []),
        ({"code": 2}, {}, ["code: kube32 has 1, and we have 2"]),
        ({"code": True}, {}, ["code: kube32 has 1, and we have true"]),
        ({}, {}, ["code: kube32 has 1, and we have nothing"]),
        ({"code": 1, "new": None}, {}, ["new: kube32 has nothing, and we have null"]),
        ({"code": 1}, {"code": 2}, ["code: both have 1, so remove it from differences.yaml"]),
        ({"code": 1}, {"old": 2}, ["old: both have nothing, so remove it from differences.yaml"]),
        ({"code": 3}, {"code": 2}, ["code: kube32 has 1, and we have 3, but differences.yaml has 2"]),
    ],
)
def test_only_the_listed_differences_pass(ours, kept, expected):
    assert list(find_mismatches({"code": 1}, ours, kept)) == expected


def test_manual_counts_what_matches():
    rows = []
    for firmware in list_firmwares():
        recording = load_recording(firmware)
        kept = [len(collect_kept_facts(name, firmware, "strict")) for name in recording]
        facts = sum(map(len, recording.values()))
        rows.append([f"`{firmware}`", len(recording), kept.count(0), facts, facts - sum(kept)])
    header = ["Firmware", "Scenarios", "Without a difference", "Facts", "Equal facts"]
    Page("docs/reference/differences-from-kube32.md").check_table(header, rows)
