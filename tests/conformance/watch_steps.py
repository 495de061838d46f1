"""Replay a watch step: open the watch, wait for the initial events, write, and compare all events.

With `to_end`, the server must close the watch, no sooner than `between[0]` seconds. `bookmarks` selects the bookmarks
to compare.
"""

import http.client
import threading
from collections.abc import Mapping
from typing import Any

from tests.conformance.normalization import normalize_body, resolve, substitute
from tests.conformance.player import Session, parse_json, quote, read_response
from tests.support.waiting import WAIT_TIMEOUT, Stopwatch, observe_for, poll

QUIET_SECONDS = 0.3  # wait for unexpected events


class Stream:
    """An open watch; a thread reads its events."""

    def __init__(self, connection: http.client.HTTPConnection, response: http.client.HTTPResponse) -> None:
        self.events: list[Any] = []
        self.ended = False
        self._connection = connection
        self._socket = connection.sock
        self._response = response
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        try:
            while line := self._response.readline():
                if line.strip():
                    self.events.append(parse_json(line.decode("utf-8", "replace")))
        except OSError, http.client.HTTPException:
            pass  # `close` shut down the socket.
        self.ended = True

    def wait_for(self, count: int) -> None:
        """Wait for `count` events or the end of the stream. A timeout shows up in the comparison."""
        poll(lambda: len(self.events) >= count or self.ended)

    def wait_for_end(self) -> None:
        self._thread.join(WAIT_TIMEOUT)

    def close(self) -> None:
        if not self.ended:
            self._socket.shutdown(2)
        self._thread.join()
        self._response.close()
        self._connection.close()


def watch_step(session: Session, step: dict[str, Any], label: str) -> None:
    watch = substitute(step["watch"], session.variables)
    path = quote(watch["path"])
    connection = session.connect()
    stopwatch = Stopwatch()
    connection.request("GET", path, headers=session.headers(watch.get("headers") or {}))
    response = connection.getresponse()
    if response.status != 200:
        error_response = read_response(response)
        connection.close()
        session.play_inner_steps(step, label)
        session.compare(step, error_response, label, f"WATCH {path}")
        return
    expected = step.get("expect") or {}
    stream = Stream(connection, response)
    try:
        stream.wait_for(expected.get("initial", 0))
        session.play_inner_steps(step, label)
        end_differences = _finish_watch(stream, watch, expected, stopwatch)
    finally:
        stream.close()
    events = [normalize_body(event, step) for event in drop_optional_bookmarks(stream.events, watch.get("bookmarks"))]
    comparison = session.comparison(step)
    expected = substitute(expected, session.variables)
    comparison.compare(expected.get("status"), 200, "status")
    comparison.compare(expected.get("type"), response.getheader("Content-Type"), "content-type")
    comparison.compare(expected.get("events"), events)
    session.report(label, f"WATCH {path}", comparison.differences + end_differences)


def _finish_watch(
    stream: Stream, watch: Mapping[str, Any], expected: Mapping[str, Any], stopwatch: Stopwatch
) -> list[str]:
    """Wait for the remaining events, and return the differences in how the watch ended."""
    if not watch.get("to_end"):
        stream.wait_for(len(expected.get("events", ())))
        observe_for(QUIET_SECONDS)
        return []
    stream.wait_for_end()
    if not stream.ended:
        return ["watch: the server did not end it"]
    earliest = watch.get("between", [0])[0]
    return [] if stopwatch.reached(earliest) else [f"watch: the server ended it in less than {earliest} s"]


def drop_optional_bookmarks(events: list[Any], bookmarks: str | None) -> list[Any]:
    """Drop the bookmarks that a real server sends at arbitrary times."""
    last = len(events) - 1
    return [event for number, event in enumerate(events) if is_compared(event, number == last, bookmarks)]


def is_compared(event: Any, is_last: bool, bookmarks: str | None) -> bool:
    if resolve(event, "/type") != "BOOKMARK" or bookmarks is None:
        return True
    if bookmarks == "last":
        return is_last
    return bookmarks == "initial-end" and bool(
        resolve(event, "/object/metadata/annotations/k8s.io~1initial-events-end")
    )
