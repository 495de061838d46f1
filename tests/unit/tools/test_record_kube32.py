"""The recorder's guards, tried with a script in place of kube32's program."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="the recorder needs namespaces")]

RECORD = "from tools import record_kube32; record_kube32.main([])"
REPORT_SURROUNDINGS = """\
import json, os, pathlib
surroundings = {"network": os.readlink("/proc/self/ns/net"), "environment": dict(os.environ)}
pathlib.Path(__file__).with_name("surroundings.json").write_text(json.dumps(surroundings))
"""


def run_recorder(directory, code=RECORD):
    program = directory / "program"
    program.write_text(f"#!{sys.executable}\n{REPORT_SURROUNDINGS}")
    program.chmod(0o755)
    environment = os.environ | {"KUBE32_BIN": str(program), "KUBE32_API_TOKEN": "made-up"}
    command = [sys.executable, "-c", code]
    return subprocess.run(
        command, cwd=CLONE, env=environment, capture_output=True, text=True, timeout=WAIT_TIMEOUT, check=False
    )


def test_program_gets_a_private_network_and_home(tmp_path):
    assert "did not start" in run_recorder(tmp_path).stderr
    surroundings = json.loads((tmp_path / "surroundings.json").read_text())
    assert surroundings["network"] != os.readlink("/proc/self/ns/net")
    assert not os.path.exists(surroundings["environment"]["HOME"])
    assert "KUBE32_API_TOKEN" not in surroundings["environment"]


def test_program_is_not_started_without_a_private_network(tmp_path):
    deny_namespaces = "import os, unittest.mock; os.unshare = unittest.mock.Mock(side_effect=PermissionError)"
    result = run_recorder(tmp_path, f"{deny_namespaces}; {RECORD}")
    assert result.returncode == 1
    assert "refusing to run kube32 without a private network" in result.stderr
    assert not (tmp_path / "surroundings.json").exists()
