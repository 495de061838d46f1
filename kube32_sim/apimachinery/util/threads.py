"""Name the thread in which clusters run, and tell it from the user's threads, without importing the simulator."""

import re
import threading
from contextvars import ContextVar

THREAD_NAME = "kube32-sim"
WAIT_FUNCTION_ADVICE = (
    "A function that you pass to wait_for runs there, and may only read its argument; give each object its own "
    "wait_for, or make this call after the wait."
)
IS_PROBING_OLD_SERVER = ContextVar("is_probing_old_server", default=False)
"""True while a starting cluster asks whether the simulator in its kubeconfig still runs, which isolation allows."""
_TOOL_THREAD = re.compile(rf"({THREAD_NAME}|pytest_timeout)([_ ]|$)")


def get_thread_name(thread: threading.Thread) -> str:
    """Return a thread's name, or that of its class if a subclass has overwritten the name with a value such as None."""
    name: object = thread.name
    return name if isinstance(name, str) else type(thread).__name__


def list_threads() -> set[threading.Thread]:
    """Return the threads other than the main thread, the simulator's own and the timer of pytest-timeout."""
    threads = set(threading.enumerate()) - {threading.main_thread()}
    return {thread for thread in threads if not _TOOL_THREAD.match(get_thread_name(thread))}
