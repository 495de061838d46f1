"""Skip the rounds of a loop that polls a Service, for as long as they would all be the same.

`until nc -z db 5432; do sleep 2; done` has 43,200 rounds a day. Once a round has left everything as it found it, the
next one does the same unless a Service or a file changes. So the loop sleeps until then, and resumes on its usual beat.

A loop that prints skips only during an advance, so that its log never stops in real time. The session prints the
output of the skipped rounds. That is much cheaper than running them, but still too much for a long advance.
"""

from collections.abc import Sequence
from math import inf

from kube32_sim.shell.errors import NotSimulated
from kube32_sim.shell.language.state import Shell
from kube32_sim.shell.system.network import Network
from kube32_sim.shell.system.streams import TIME_TOLERANCE, FileStream, Output, PipeReader, PipeWriter

# A loop prints at least this many rounds, for whoever reads its log. After that, it falls silent until the end of an
# advance if that is more than this many rounds away.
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
            raise NotSimulated("a loop depends on the headers of a reply, which a behavior does not describe")

    async def end_round(self) -> None:
        """Return when the next round must run."""
        process = self._shell.process
        kernel = process.kernel
        period = round(process.meter.now - self._started_at, 6)
        is_repeated = self._state == self._capture_state()
        self._repeated_rounds += is_repeated
        self._instant_rounds = 0 if period else self._instant_rounds + 1
        self._steady_rounds = self._steady_rounds + 1 if is_repeated else 0
        self._silent_rounds = self._silent_rounds + 1 if kernel.console_writes == self._console_writes else 0
        # If pods take turns to answer, the loop must have tried all of them.
        is_steady = self._steady_rounds >= kernel.request_turns
        has_printed = self._silent_rounds < kernel.request_turns
        has_skipped = is_steady and self._is_alone() and await self._skip_rounds(period, has_printed=has_printed)
        if not has_skipped and self._instant_rounds > _INSTANT_ROUNDS:
            await process.sleep(1)
        self._state = self._capture_state()
        self._begin_round()

    def _begin_round(self) -> None:
        process = self._shell.process
        self._started_at = process.meter.now
        self._requests = process.requests
        self._console_writes = process.kernel.console_writes
        self._header_reads = process.kernel.header_reads
        self._had_session_to_itself = self._has_session_to_itself()
        self._file_calls = process.kernel.access.calls

    def _is_alone(self) -> bool:
        """Return whether the requests were the loop's own, and no file or pipe would miss its reads and writes."""
        has_jobs = any(member.status is None for job in self._shell.jobs.values() for member in job)
        streams = self._shell.process.streams.values()
        return not has_jobs and not any(isinstance(each, FileStream | PipeReader | PipeWriter) for each in streams)

    def _has_session_to_itself(self) -> bool:
        """Return whether all other processes are ancestors that only wait for the loop, unlike `timeout`."""
        process = self._shell.process
        ancestors = 0
        parent = process.parent
        while parent is not None and parent.deadline == inf:
            ancestors += 1
            parent = parent.parent
        return len(process.kernel.processes) == ancestors + 1

    def _capture_state(self) -> object:
        """Return a value that differs if anything has changed that could affect a round."""
        shell = self._shell
        kernel = shell.process.kernel
        return (
            (kernel.container.version, kernel.volatile_calls, shell.process.files.directory),
            (shell.variables.copy_changed(), tuple(shell.arguments), shell.status, shell.last_job),
            (shell.options, dict(shell.functions), dict(shell.traps)),
        )

    async def _skip_rounds(self, period: float, *, has_printed: bool) -> bool:
        """Skip as many rounds of `period` seconds as possible, and return whether that was any."""
        process = self._shell.process
        network = self._network
        start = process.meter.now
        remaining = network.advance_end - start
        is_long_advance = remaining > _PRINTED_ROUNDS * (period or 1)
        if not has_printed:
            await self._wait_for_change(inf)
        elif is_long_advance and self._repeated_rounds >= _PRINTED_ROUNDS:
            network.watch_advance()
            await self._wait_for_change(network.advance_end - period)
        else:
            return await self._replay_rounds(period)
        if period:
            await process.sleep((start - process.meter.now) % period)
        return True

    async def _replay_rounds(self, period: float) -> bool:
        """Skip whole rounds within an advance, but print what they would have. Return whether that was any."""
        process = self._shell.process
        start = process.meter.now
        end = self._network.advance_end
        # Stop where the loop may fall silent, so that no more than `_PRINTED_ROUNDS` are ever replayed at once.
        if self._repeated_rounds < _PRINTED_ROUNDS:
            end = min(end, start + (_PRINTED_ROUNDS - self._repeated_rounds) * period)
        if self._has_used_files():
            end = min(end, start + _FILE_CHECK_SECONDS, self._network.find_volume_update(self._started_at))
        outputs = self._find_repeatable_output()
        if not period or end < start + period or not outputs:
            return False
        rounds = range(1, int((end - start) // period) + 1)
        pending = process.kernel.session.pending_output
        pending += (Output(descriptor, data, time + n * period) for n in rounds for descriptor, data, time in outputs)
        try:
            self._network.watch_advance()
            await self._wait_for_change(start + len(rounds) * period)
            # After a change, finish the round that is in progress, and drop the later ones.
            # One that begins at the same instant counts as earlier, as it does when it is run.
            begun = min(int((process.meter.now - start + TIME_TOLERANCE) // period) + 1, len(rounds))
            self._repeated_rounds += begun
            del pending[len(pending) - (len(rounds) - begun) * len(outputs) :]
            while pending:
                await self._sleep_until(pending[0].time)
                process.kernel.session.release_output(process.meter.now)
            await self._sleep_until(start + begun * period)
        finally:
            pending.clear()  # A signal may have killed the loop, but not its session.
        return True

    async def _sleep_until(self, time: float) -> None:
        process = self._shell.process
        if time > process.meter.now + TIME_TOLERANCE:
            await process.sleep(time - process.meter.now)

    def _find_repeatable_output(self) -> Sequence[Output]:
        """Return what the current round has printed, or nothing if later rounds might print something else."""
        kernel = self._shell.process.kernel
        count = kernel.console_writes - self._console_writes
        # A request later in the round would see a change that happens while the round is being skipped.
        has_asked_first = kernel.last_request_time == self._started_at
        is_own = self._had_session_to_itself and self._has_session_to_itself()
        is_repeatable = has_asked_first and is_own and kernel.request_turns == 1
        return [*kernel.recent_output][-count:] if is_repeatable and count <= len(kernel.recent_output) else ()

    async def _wait_for_change(self, until: float) -> None:
        """Wait for a change to a Service or a file, a signal, or a Unix time."""
        process = self._shell.process
        if self._has_used_files():
            until = min(until, process.meter.now + _FILE_CHECK_SECONDS)
        self._steady_rounds = 0
        process.kernel.watch_files()
        await process.suspend(process.kernel.file_change, until)

    def _has_used_files(self) -> bool:
        return self._shell.process.kernel.access.calls != self._file_calls

    @property
    def _network(self) -> Network:
        network = self._shell.process.kernel.container.network
        assert network is not None  # The loop has made a request.
        return network
