"""`kube32-sim replay`: a recording once more, and whether its pods go where they went."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import escape_unprintable, pluralize, print_stderr
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.progress import progress_bar
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay.files import Recording, encode_step, read_recording, read_steps
from kube32_sim.features.replay.history import BOUND, Difference, PlacementStep, compare
from kube32_sim.features.replay.player import ReplayResult, replay_options, replay_recording
from kube32_sim.features.snapshot import files
from kube32_sim.features.snapshot import reader as snapshots
from kube32_sim.options import CommandError, OptionError

_OVERRIDE_OPTIONS = (
    "nodes",
    "board",
    "controllers",
    "scheduler_profile",
    "eviction_timeout",
    "default_toleration_seconds",
)


@dataclass(frozen=True, slots=True)
class ReplayReport:
    """compared: whether there was anything to compare with.  duration: seconds of real time."""

    recording: Recording
    result: ReplayResult
    differences: Sequence[Difference]
    compared: bool
    duration: float


def run(parsed: argparse.Namespace) -> int:
    """The exit code: 0 where pods went as they should, 1 where not."""
    recording = _load_recording(parsed)
    expected = read_steps(parsed.golden) if parsed.golden else recording.steps
    options = replay_options(recording, **{name: getattr(parsed, name, None) for name in _OVERRIDE_OPTIONS})
    real = RealClock()
    begun = real.monotonic()
    with progress_bar(len(recording.entries), "requests") as progress:
        result = asyncio.run(replay_recording(recording, Cluster(options), speed=parsed.speed, progress=progress))
    took = real.monotonic() - begun
    for note in result.notes:
        print_stderr(f"kube32-sim: {note}")
    if parsed.write_golden:
        with files.open_writer(parsed.write_golden) as writer:
            for step in result.steps:
                writer.write(encode_step(step))
    compared = bool(parsed.golden) or not recording.is_audit_log
    differences = compare(expected, result.steps) if compared else []
    _print_report(parsed.output, ReplayReport(recording, result, differences, compared, took))
    return 1 if differences or result.refused else 0


def _load_recording(parsed: argparse.Namespace) -> Recording:
    recording = read_recording(parsed.file)
    if parsed.snapshot:
        if recording.state.lines:
            raise OptionError("--snapshot: the recording has a state of its own")
        recording.state = snapshots.read_snapshot([parsed.snapshot])
    if not recording.entries and not recording.state.lines:
        raise CommandError(f"{parsed.file}: there is nothing to play in it")
    recording.end += parsed.settle
    return recording


def _print_report(output: str, outcome: ReplayReport) -> None:
    if output:
        write_stdout(format_document(_report_to_json(outcome), output))
    else:
        write_stdout("".join(f"{escape_unprintable(line)}\n" for line in _format_report(outcome)))


def _format_report(outcome: ReplayReport) -> Sequence[str]:
    recording, result, differences = outcome.recording, outcome.result, outcome.differences
    lasted = format_duration(round(recording.end - recording.start, 3))
    lines = [
        f"{pluralize(result.requests, 'request')} in {lasted} of the cluster's time, played in {outcome.duration:.1f}s"
    ]
    if result.skipped:
        lines.append(f"{pluralize(result.skipped, 'request')} passed over: of boards, refused ones, dry runs")
    lines += result.refused
    if differences:
        lines.append(f"{pluralize(len(differences), 'pod')} went otherwise:")
        lines += [f"  {line}" for one in differences for line in one.lines()]
    elif outcome.compared:
        lines.append(f"{pluralize(len({step.pod for step in result.steps}), 'pod')} went as before")
    else:
        bound = sum(step.what == BOUND for step in result.steps)
        lines.append(f"{pluralize(bound, 'time')} a pod got a node; there is nothing to compare with (--golden FILE)")
    return lines


def _report_to_json(outcome: ReplayReport) -> JsonObject:
    def shown(step: PlacementStep | None) -> JsonObject | None:
        return step.to_json() if step is not None else None

    result = outcome.result

    def told(one: Difference) -> JsonObject:
        found = {"pod": one.pod, "before": shown(one.before), "now": shown(one.now)}
        return found | ({"last": shown(one.last)} if one.last is not None else {})

    status = {
        "requests": result.requests,
        "passedOver": result.skipped,
        "refused": result.refused,
        "placements": [step.to_json() for step in result.steps],
        "differences": [told(one) for one in outcome.differences],
    }
    return {"apiVersion": API_VERSION, "kind": "Replay", "status": status}
