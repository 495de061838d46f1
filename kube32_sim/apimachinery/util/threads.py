"""Name the thread in which clusters run, and the errors of a call from it, without importing the simulator."""

THREAD_NAME = "kube32-sim"
WAIT_FUNCTION_ADVICE = (
    "A function that you pass to wait_for runs there, and may only read its argument; give each object its own "
    "wait_for, or make this call after the wait."
)
OWN_REQUEST_ERROR = (
    f"this request was sent from the cluster's own thread, so the cluster cannot answer it. {WAIT_FUNCTION_ADVICE}"
)
