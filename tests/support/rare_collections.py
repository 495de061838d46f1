"""A pytest plugin that runs the garbage collector rarely, which would take a quarter of a short session's CPU time.

tests/conftest.py imports it, and `plugin.Suite` installs a copy for the sessions that tests start.
"""

import atexit
import gc

gc.set_threshold(100_000, 20, 50)
atexit.register(gc.freeze)  # The interpreter would scan all objects several times while it exits.


def pytest_collection_finish() -> None:
    """Exclude the modules and the collected tests from later collections, because they live until the end."""
    gc.freeze()
