"""Implement `kube32-sim replay`, which replays a recording and compares the pod placements."""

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
from kube32_sim.cli.progress import show_progress_bar
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.features.replay.files import Recording, encode_step, read_recording, read_steps
from kube32_sim.features.replay.history import BOUND, Difference, PlacementStep, compare
from kube32_sim.features.replay.player import ReplayResult, build_replay_options, replay_recording
from kube32_sim.features.snapshot import files
from kube32_sim.features.snapshot import reader as snapshots
from kube32_sim.options import CommandError, OptionError

_OVERRIDE_OPTIONS = (
    "profile",
    "nodes",
    "board",
    "worker_board",
    "board_file",
    "controllers",
    "scheduler_profile",
    "scheduler_config",
    "eviction_timeout",
    "default_toleration_seconds",
)


@dataclass(frozen=True, slots=True)
class ReplayReport:
    """The outcome of a replay. `compared` is false if there was no baseline; `duration` is in real seconds."""

    recording: Recording
    result: ReplayResult
    differences: Sequence[Difference]
    compared: bool
    duration: float


def run(parsed: argparse.Namespace) -> int:
    """Replay a recording. Return 1 if the placements differ or a request was rejected, otherwise 0."""
    recording = _load_recording(parsed)
    expected = read_steps(parsed.golden) if parsed.golden else recording.steps
    options = build_replay_options(recording, **{name: getattr(parsed, name, None) for name in _OVERRIDE_OPTIONS})
    clock = RealClock()
    started = clock.monotonic()
    with show_progress_bar(len(recording.entries), "requests") as progress:
        result = asyncio.run(replay_recording(recording, Cluster(options), speed=parsed.speed, progress=progress))
    duration = clock.monotonic() - started
    for note in result.notes:
        print_stderr(f"kube32-sim: {note}")
    if parsed.write_golden:
        with files.open_writer(parsed.write_golden) as writer:
            for step in result.steps:
                writer.write(encode_step(step))
    compared = bool(parsed.golden) or not recording.is_audit_log
    differences = compare(expected, result.steps) if compared else []
    _print_report(parsed.output, ReplayReport(recording, result, differences, compared, duration))
    return 1 if differences or result.rejected else 0


def _load_recording(parsed: argparse.Namespace) -> Recording:
    recording = read_recording(parsed.file)
    if parsed.snapshot:
        if recording.state.lines:
            raise OptionError("--snapshot: the recording already has an initial state; omit the option")
        recording.state = snapshots.read_snapshot([parsed.snapshot])
    if not recording.entries and not recording.state.lines:
        raise CommandError(f"{parsed.file}: the file contains nothing to replay")
    recording.end += parsed.settle
    return recording


def _print_report(output: str, report: ReplayReport) -> None:
    if output:
        write_stdout(format_document(_serialize_report(report), output))
    else:
        write_stdout("".join(f"{escape_unprintable(line)}\n" for line in _format_report(report)))


def _format_report(report: ReplayReport) -> Sequence[str]:
    recording = report.recording
    result = report.result
    differences = report.differences
    span = format_duration(round(recording.end - recording.start, 3))
    lines = [f"{pluralize(result.requests, 'request')} in {span} of cluster time, replayed in {report.duration:.1f}s"]
    if result.skipped:
        lines.append(f"{pluralize(result.skipped, 'request')} skipped (kubelet, rejected or dry-run requests)")
    lines += result.rejected
    if differences:
        lines.append(f"{pluralize(len(differences), 'pod')} differed from the baseline:")
        lines += [f"  {line}" for difference in differences for line in difference.format_lines()]
    elif report.compared:
        lines.append(f"{pluralize(len({step.pod for step in result.steps}), 'pod')} matched the baseline")
    else:
        bound = sum(step.what == BOUND for step in result.steps)
        lines.append(f"{pluralize(bound, 'pod binding')}; no baseline to compare with (use --golden FILE)")
    return lines


def _serialize_report(report: ReplayReport) -> JsonObject:
    def serialize_step(step: PlacementStep | None) -> JsonObject | None:
        return step.to_json() if step is not None else None

    result = report.result

    def serialize_difference(difference: Difference) -> JsonObject:
        obj = {
            "pod": difference.pod,
            "before": serialize_step(difference.before),
            "now": serialize_step(difference.now),
        }
        return obj | ({"last": serialize_step(difference.last)} if difference.last is not None else {})

    status = {
        "requests": result.requests,
        "passedOver": result.skipped,
        "refused": result.rejected,
        "placements": [step.to_json() for step in result.steps],
        "differences": [serialize_difference(difference) for difference in report.differences],
    }
    return {"apiVersion": API_VERSION, "kind": "Replay", "status": status}
