"""Report the progress of a call that takes long."""

import logging

# Tells the user why a call takes long. The pytest plugin shows this log's records despite its capture.
progress_log = logging.getLogger("kube32_sim.progress")


def ignore_progress(steps: int) -> None:
    """Stand in for the function that advances a progress bar, if there is no bar."""
