"""The handle of a program that a test has started."""

from kube32_sim.apimachinery.clock.process import RunningProgram
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.usage_errors import UsageError
from kube32_sim.cluster.python_api.errors import to_public_error
from kube32_sim.cluster.python_api.keywords import explain_extra_arguments


class Program:
    """A script, executable or function that `Kube32.start` has started."""

    def __init__(self, program: RunningProgram) -> None:
        self._program = program

    def __repr__(self) -> str:
        return f"<program {self._program.name}>"

    def stop(self) -> None:
        """Stop the program, and return once it has ended. Repeated calls have no effect.

        A process gets SIGTERM, and is killed with a warning after 30 seconds. A function gets an exception at its
        next wait.
        """
        __tracebackhide__ = True
        self._program.stop()

    def kill(self) -> None:
        """End a process at once, like a power cut.

        Raises:
            ValueError: The program is a function.
        """
        __tracebackhide__ = True
        try:
            self._program.kill()
        except UsageError as error:
            raise to_public_error(error) from None

    @explain_extra_arguments
    def wait(self, *, timeout: str | float | timedelta | None = None) -> int:
        """Wait until a process has ended, and return its exit status, or minus the signal that ended it.

        A status other than 0 fails the test, unless the program was started with `check=False`.

        Args:
            timeout: How long to wait, in cluster time for a script, and otherwise in real time. The default is 10
                minutes.

        Raises:
            TimeoutError: The process is still running.
            ValueError: The program is a function.
        """
        __tracebackhide__ = True
        try:
            return self._program.wait(timeout)
        except UsageError as error:
            raise to_public_error(error) from None
