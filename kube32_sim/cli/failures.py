"""Print why a command fails."""

from kube32_sim.apimachinery.output.terminal import print_stderr

MAX_ERROR_LINES = 25  # high enough not to cut error lists that a command has already truncated


def report_failure(message: str) -> int:
    """Print each line of a message to standard error after the program's name, and return the exit status 1."""
    lines = message.splitlines()
    omitted = len(lines) - MAX_ERROR_LINES
    for line in [*lines[:MAX_ERROR_LINES], *([f"and {omitted} more"] if omitted > 0 else [])]:
        print_stderr(f"kube32-sim: {line}")
    return 1
