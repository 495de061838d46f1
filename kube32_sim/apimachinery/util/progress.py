"""Tell the user why a call takes long. The pytest plugin shows this log's records despite its capture."""

import logging

progress_log = logging.getLogger("kube32_sim.progress")
