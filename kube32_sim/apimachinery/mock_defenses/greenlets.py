"""Recognize the patches of gevent and eventlet under which a cluster would hang."""

import sys

from kube32_sim.apimachinery.clock import process

# For each library: the module that patches, its function that tells what is patched, and the call that works.
_LIBRARIES = {
    "gevent": ("gevent.monkey", "is_module_patched", "monkey.patch_all(thread=False)"),
    "eventlet": ("eventlet.patcher", "is_monkey_patched", "eventlet.monkey_patch(thread=False)"),
}


def describe_green_patches() -> str | None:
    """Return why a cluster cannot run in this process and what to do, or None if it can."""
    for library, (module, function, call) in _LIBRARIES.items():
        if (is_patched := getattr(sys.modules.get(module), function, None)) is None:
            continue
        has_green_threads = is_patched("threading") or is_patched("thread")
        if process.installed is not None and (has_green_threads or is_patched("select")):
            return (
                f"{library} has replaced the threads or waits that `{process.SETTING}` needs, so the cluster would "
                f"hang; set `kube32_clock = ticking` in pytest's settings, and call {call} in tests"
            )
        if has_green_threads:
            return f"{library} has turned threads into greenlets, so the cluster would hang; in tests, call {call}"
    return None
