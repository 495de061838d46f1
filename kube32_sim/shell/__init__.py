"""A POSIX shell and utilities that run on a simulated clock, and either behave exactly or raise `NotSimulated`.

The package has no threads, no I/O and no clock. The caller mounts `Volume`s in a `Container`, starts a `Session` for
each command, and drives it:

    session = Session(container, ["sh", "-c", "sleep 5; echo done"], now, is_main=True)
    session.on_wake = schedule
    while session.run(now, steps=2000):
        ...  # Fill `session.stale_volume` if it is set, call `read_output`, and serve requests.
    ...      # Call `read_output`. Unless `is_finished`, run again at `wake_time` or after `on_wake`.

The public interface takes ordinary strings. Inside the package, each character of a string stands for one byte.

The shell is our own because scripts must suspend on a simulated clock, receive signals, and stop with a typed error
at anything unknown. No library does that, and adapting one took threads, native calls and guesses about its output.
"""

from kube32_sim.shell.errors import NotSimulated, StartError
from kube32_sim.shell.session import Session, is_simulated_program, list_simulated_programs
from kube32_sim.shell.system.container import Container
from kube32_sim.shell.system.image import Image, User
from kube32_sim.shell.system.limits import Budget
from kube32_sim.shell.system.loader import is_never_a_program
from kube32_sim.shell.system.network import Destination, Response
from kube32_sim.shell.system.signals import SIGNALS
from kube32_sim.shell.system.streams import Output
from kube32_sim.shell.system.volumes import Mount, Volume

__all__ = [
    "SIGNALS",
    "Budget",
    "Container",
    "Destination",
    "Image",
    "Mount",
    "NotSimulated",
    "Output",
    "Response",
    "Session",
    "StartError",
    "User",
    "Volume",
    "is_never_a_program",
    "is_simulated_program",
    "list_simulated_programs",
]
