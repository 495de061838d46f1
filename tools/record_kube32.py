"""Play the scenarios of tests/conformance/kube32 on kube32's host simulator, and save its answers.

KUBE32_BIN names the program, whose version decides which firmware is recorded. It runs only in a network namespace
that has nothing but loopback, so this tool needs Linux with user namespaces.
"""

import argparse
import logging
import os
import secrets
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from kube32_sim.options import get_firmware
from tests.conformance.kube32.differences import find_mismatches
from tests.conformance.kube32.recordings import load_recording, save_recording
from tests.conformance.kube32.scenario import MODES, Play, Scenario, list_scenarios
from tests.conformance.kube32.scenarios.random_constraints import play_random_constraints
from tests.conformance.kube32.scenarios.random_decisions import DECISIONS_PER_CLUSTER, play_random_clusters
from tests.conformance.kube32.scenarios.random_hardware import FREQUENT_RETRIES, play_random_hardware
from tests.conformance.kube32.server import WITHOUT_RETRIES, Facts, Server, Setup
from tests.conformance.kube32.simulator import Simulator
from tests.support.programs import DEFAULT_KUBECTL, HELM
from tools.host_simulator import HostSimulator, PrivateNetwork

type BuildServer = Callable[[Setup, Path], Server]

ATTEMPTS = 3
CONCURRENT_SCENARIOS = 16


def play_on_new_server(build_server: BuildServer, setup: Setup, play: Play) -> Facts:
    with tempfile.TemporaryDirectory() as directory:
        return build_server(setup, Path(directory)).play(play)


def read_firmware(build_server: BuildServer) -> str:
    """Return the firmware that the program is, such as `0.1` for release 0.1.0. The baseline reports no release."""
    facts = play_on_new_server(
        build_server, WITHOUT_RETRIES, lambda server: server.note("release", server.get("/version")["kube32Version"])
    )
    return "baseline" if facts["release"] is None else ".".join(facts["release"].split(".")[:2])


def record(build_server: BuildServer, scenario: Scenario) -> Facts | None:
    """Return the facts on which two servers agree, or None. kube32 runs in real time, so one run can be off."""
    for _ in range(ATTEMPTS):
        with ThreadPoolExecutor() as pool:
            runs = [pool.submit(play_on_new_server, build_server, scenario.setup, scenario.play) for _ in range(2)]
        if errors := [run.exception() for run in runs if run.exception()]:
            print(f"{scenario.name} failed: {errors[0]!r}", flush=True)
            continue
        first, second = (run.result() for run in runs)
        if first == second:
            print(f"{scenario.name}: {len(first)} facts", flush=True)
            return first
        for label in first | second:
            if first.get(label) != second.get(label):
                print(f"{scenario.name} varies in {label!r}: {first.get(label)}, {second.get(label)}", flush=True)
    return None


def update_recording(build_server: BuildServer, firmware: str, names: list[str]) -> None:
    """Record the named scenarios and modules, or all. A scenario that cannot be recorded keeps its earlier facts."""
    scenarios = list_scenarios(firmware)
    if unknown := set(names).difference(*((scenario.name, scenario.topic) for scenario in scenarios)):
        sys.exit(f"firmware {firmware} has no scenario or module named {', '.join(sorted(unknown))}")
    chosen = [scenario for scenario in scenarios if not names or scenario.name in names or scenario.topic in names]
    with ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
        results = dict(zip(chosen, pool.map(partial(record, build_server), chosen), strict=True))
    recorded = {scenario.name: facts for scenario, facts in results.items() if facts is not None}
    known = load_recording(firmware) | recorded
    save_recording(firmware, {scenario.name: known[scenario.name] for scenario in scenarios if scenario.name in known})
    print(f"recorded {len(recorded)} scenarios of firmware {firmware}")
    if failed := [scenario.name for scenario in chosen if scenario.name not in recorded]:
        sys.exit(f"could not record {' '.join(failed)}")


def compare_random_decisions(build_server: BuildServer, firmware: str, count: int) -> None:
    """Compare at least `count` scheduling decisions in each kind of random cluster, from seeds no recording has."""
    logging.getLogger("kube32_sim.warnings").disabled = True  # Many random pods fit no board, and get a warning.
    first_seed = secrets.randbelow(10**9)
    seeds = range(first_seed, first_seed + -(-count // DECISIONS_PER_CLUSTER))
    kinds = [(play_random_clusters, WITHOUT_RETRIES)]
    if get_firmware(firmware).scheduling.honors_constraints:
        kinds = [(play_random_constraints, WITHOUT_RETRIES), (play_random_hardware, FREQUENT_RETRIES)]
    has_mismatches = False
    for play_seeds, setup in kinds:
        play = partial(play_seeds, seeds=seeds)
        real = play_on_new_server(build_server, setup, play)
        for mode in MODES:
            ours = play_on_new_server(partial(Simulator, firmware=firmware, mode=mode), setup, play)
            mismatches = list(find_mismatches(real, ours, kept={}))
            subject = f"firmware {firmware}, {play_seeds.__name__}, {mode} mode"
            summary = f"{subject}: {len(real) - len(mismatches)} of {len(real)} decisions match"
            print(*mismatches, f"{summary} (seeds {seeds[0]} to {seeds[-1]})", sep="\n", flush=True)
            has_mismatches |= bool(mismatches)
    if has_mismatches:
        sys.exit(1)


def isolate_program(parser: argparse.ArgumentParser) -> BuildServer:
    """Move this process into a private network, and return what starts the program in KUBE32_BIN there."""
    program = Path(os.environ.get("KUBE32_BIN", "")).absolute()
    if not (program.is_file() and os.access(program, os.X_OK)):
        parser.error("set KUBE32_BIN to the path of kube32's host simulator")
    for client in (DEFAULT_KUBECTL, *HELM.values()):
        client.path()  # Install it while there is a network.
    try:
        network = PrivateNetwork()
    except OSError as error:
        sys.exit(f"refusing to run kube32 without a private network, which needs user namespaces: {error}")
    return partial(HostSimulator, program=program, network=network)


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.record_kube32", description=__doc__)
    task = parser.add_mutually_exclusive_group()
    task.add_argument("names", nargs="*", help="Modules or scenarios, as in jobs or jobs.failures. Defaults to all.")
    task.add_argument("--random", type=int, metavar="N", help="Save nothing, but compare N new scheduling decisions.")
    options = parser.parse_args(arguments)
    if options.random is not None and options.random < 1:
        parser.error("--random needs a positive number")
    build_server = isolate_program(parser)
    firmware = read_firmware(build_server)
    if options.random is None:
        update_recording(build_server, firmware, options.names)
    else:
        compare_random_decisions(build_server, firmware, options.random)


if __name__ == "__main__":
    main(sys.argv[1:])
