"""Name the thread in which clusters run, for code that must recognize it without importing the simulator."""

THREAD_NAME = "kube32-sim"
