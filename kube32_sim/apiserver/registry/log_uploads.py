"""Add the log records that kube32 kubelets upload to the log store."""

from typing import NamedTuple

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.uploads import UploadReader
from kube32_sim.storage.logs import LogChunk, LogStore, UploadPosition

_MAX_UNIX_MS = 253_402_300_799_999  # the end of the year 9999


class _LogRecord(NamedTuple):
    position: UploadPosition
    line: LogChunk


def upload_log(logs: LogStore, pod: JsonObject, data: bytes, now: float) -> JsonObject:
    """Append uploaded JSON Lines records to a pod's log, and return the received and accepted counts.

    Retransmitted records are skipped. If any line is malformed, raise a 400 ApiError and store nothing.
    """
    records = [
        _parse_record(line, number, now, logs.upload_limits.max_bytes)
        for number, line in enumerate(data.split(b"\n"), 1)
        if line.strip()
    ]
    accepted = [record for record in records if _add_record(logs, pod, record)]
    return {"received": len(records), "accepted": len(accepted)}


def _parse_record(data: bytes, number: int, now: float, max_bytes: int) -> _LogRecord:
    reader = UploadReader.parse(data, f"log line {number}")
    text = reader.read_string("m").encode()[1 - max_bytes :].decode(errors="ignore").encode() + b"\n"
    unix_ms = reader.read_integer("t", 0, _MAX_UNIX_MS)
    uptime_ms = reader.read_integer("u", 0)
    if unix_ms:
        line = LogChunk(text, unix_ms / 1000, stamp=f"{format_rfc3339(unix_ms // 1000)[:-1]}.{unix_ms % 1000:03}Z")
    else:  # The board has no clock.
        line = LogChunk(text, now, stamp=f"+{uptime_ms / 1000:.3f}s")
    position = UploadPosition(
        epoch=reader.read_integer("epoch", maximum=2**64 - 1),
        sequence=reader.read_integer("seq"),
        restarts=reader.read_integer("r", 0),
    )
    return _LogRecord(position, line)


def _add_record(logs: LogStore, pod: JsonObject, record: _LogRecord) -> bool:
    """Append a record and return True, or return False if it was already received."""
    container = pod["spec"]["containers"][0]["name"]  # Boards do not run any other containers.
    log = logs.get(pod, container)
    position = record.position
    # A reboot resets the board's restart count, so uploads have their own numbering of attempts.
    attempt = 0 if log is None else log.current.attempt
    if log is not None and (last := log.upload) is not None:
        rebooted = position.epoch != last.epoch
        if not rebooted and position.sequence <= last.sequence:
            return False
        if rebooted or position.restarts > last.restarts:
            attempt += 1
        elif position.restarts < last.restarts:  # a late line of the previous attempt
            attempt -= 1
            position = position._replace(restarts=last.restarts)
    logs.extend(pod, container, attempt, [record.line], logs.upload_limits)
    if log := logs.get(pod, container):
        log.upload = position
    return True
