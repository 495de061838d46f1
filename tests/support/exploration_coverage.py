"""A pytest plugin that saves the coverage of exploration's runs, which are killed once they have sent their result.

`plugin.Suite` installs a copy while coverage is being measured.
"""

import sys

from coverage import Coverage


def pytest_collection_finish() -> None:
    # Importing the module would disturb the tests of what a session without exploration imports.
    child = sys.modules.get("kube32_sim.testing.exploration.child")
    if child is None:
        return
    send = child.ChildRun._send

    def save_and_send(run: object, message: object) -> None:
        if isinstance(message, child.RunResult):
            Coverage.current().save()
        send(run, message)

    child.ChildRun._send = save_and_send
