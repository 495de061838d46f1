"""An ordinary test of the launcher. Run it with `pytest examples/exploration --kube32-explore`."""

import pytest
from launcher import connect, run_task


@pytest.mark.kube32(profile="kubernetes")
def test_task_returns_its_output(kube32):
    assert run_task(connect(), ["sh", "-c", "sleep 2; echo done"]) == "done\n"
