"""Name the thread in which clusters run, and the remedy for a call from it, without importing the simulator."""

THREAD_NAME = "kube32-sim"
WAIT_FUNCTION_ADVICE = (
    "A function that you pass to wait_for runs there, and may only read its argument; give each object its own "
    "wait_for, or make this call after the wait."
)
