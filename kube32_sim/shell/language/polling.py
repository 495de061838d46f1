"""Skip the rounds of a loop that polls a Service, for as long as they would all be the same.

`until nc -z db 5432; do sleep 2; done` has 43,200 rounds a day. Once a round has left everything as it found it, the
next one does the same unless a Service or a file changes. So the loop sleeps until then, and resumes on its usual beat.
"""

from math import inf

from kube32_sim.shell.language.state import Shell
from kube32_sim.shell.system.streams import FileStream, PipeReader, PipeWriter

# A skipped round prints nothing. So a loop that prints first runs this many rounds, for whoever reads its log. After
# that, it skips only to the end of an advance, and only if that is more than this many rounds away.
_PRINTED_ROUNDS = 300
# Nothing announces a change to a mounted ConfigMap or Secret. A kubelet updates those about this often.
_FILE_CHECK_SECONDS = 60
# Real requests take time. After this many rounds that took none, each takes a second, or else a loop that counts its
# rounds or watches the time would exceed the limit on steps.
_INSTANT_ROUNDS = 1000


class Poller:
    """Follows one run of a `while` or `until` loop."""

    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._state: object = None
        self._repeated_rounds = 0
        self._steady_rounds = 0  # those in a row that have changed nothing
        self._silent_rounds = inf  # those since the latest that printed
        self._instant_rounds = 0
        self._begin_round()

    @property
    def has_polled(self) -> bool:
        """Whether the current round has made a request."""
        return self._shell.process.requests != self._requests

    def check_condition(self) -> None:
        """Raise NotSimulated if the loop's condition may be waiting for a header, which would never come."""
        kernel = self._shell.process.kernel
        if kernel.header_reads != self._header_reads:
            raise kernel.assumptions.create_error()

    async def end_round(self) -> None:
        """Return when the next round must run."""
        process = self._shell.process
        kernel = process.kernel
        period = round(process.meter.now - self._started_at, 6)
        is_repeated = self._state == self._capture_state()
        self._repeated_rounds += is_repeated
        self._instant_rounds = 0 if period else self._instant_rounds + 1
        network = kernel.container.network
        assert network is not None
        self._steady_rounds = self._steady_rounds + 1 if is_repeated else 0
        self._silent_rounds = self._silent_rounds + 1 if kernel.console_writes == self._console_writes else 0
        # If pods take turns to answer, the loop must have tried all of them.
        is_steady = self._steady_rounds >= kernel.request_turns
        has_printed = self._silent_rounds < kernel.request_turns
        is_long_advance = network.advance_end - process.meter.now > _PRINTED_ROUNDS * (period or 1)
        may_fall_silent = is_long_advance and self._repeated_rounds >= _PRINTED_ROUNDS
        if is_steady and (may_fall_silent or not has_printed) and self._is_alone():
            if has_printed:
                network.watch_advance()
            await self._skip_rounds(period, network.advance_end - period if has_printed else inf)
        elif self._instant_rounds > _INSTANT_ROUNDS:
            await process.sleep(1)
        self._state = self._capture_state()
        self._begin_round()

    def _begin_round(self) -> None:
        process = self._shell.process
        self._started_at = process.meter.now
        self._requests = process.requests
        self._console_writes = process.kernel.console_writes
        self._header_reads = process.kernel.header_reads
        self._file_calls = process.kernel.access.calls

    def _is_alone(self) -> bool:
        """Return whether the requests were the loop's own, and no file or pipe would miss its reads and writes."""
        has_jobs = any(member.status is None for job in self._shell.jobs.values() for member in job)
        streams = self._shell.process.streams.values()
        return not has_jobs and not any(isinstance(each, FileStream | PipeReader | PipeWriter) for each in streams)

    def _capture_state(self) -> object:
        """Return a value that differs if anything has changed that could affect a round."""
        shell = self._shell
        kernel = shell.process.kernel
        return (
            (kernel.container.version, kernel.volatile_calls, shell.process.files.directory),
            (shell.variables.copy_changed(), tuple(shell.arguments), shell.status, shell.last_job),
            (shell.options, dict(shell.functions), dict(shell.traps)),
        )

    async def _skip_rounds(self, period: float, until: float) -> None:
        process = self._shell.process
        kernel = process.kernel
        start = process.meter.now
        uses_files = kernel.access.calls != self._file_calls
        self._steady_rounds = 0
        kernel.watch_files()
        await process.suspend(kernel.file_change, min(until, start + _FILE_CHECK_SECONDS) if uses_files else until)
        if period:
            await process.sleep((start - process.meter.now) % period)
