"""Compare kubectl's exit codes and output with recordings from a real cluster."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance.evaluation import check_result
from tests.conformance.kubectl_player import RELEASE, load_commands, normalize_output, play_commands
from tests.support import programs
from tests.support.servers import Server, running_server

pytestmark = pytest.mark.slow

CASES = load_commands()


@pytest.fixture(scope="module")
def open_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a server without authentication, because kubectl sends no token over plain HTTP."""
    with running_server(
        tmp_path_factory.mktemp("open"), "--profile", "kubernetes", "--controllers", "none", "--nodes", "0"
    ) as server:
        yield server


@pytest.mark.parametrize("identity", CASES)
def test_kubectl_output_matches_recording(identity: str, open_server: Server) -> None:
    case = CASES[identity]
    check_result(identity, case, play_commands(case, open_server.url, Path(programs.KUBECTL[RELEASE].path())))


def test_normalization_masks_variable_output() -> None:
    output = (
        "NAME   AGE\nweb    3m20s   10.96.0.17   80:31234/TCP\ncpu    250m\n"
        "since 2026-05-01T10:00:00Z, not 2024-01-01T00:00:00Z\n"
    )
    assert normalize_output(output) == [
        "NAME  AGE",
        "web  <age>  <ip>  80:<port>/TCP",
        "cpu  250m",
        "since <time>, not 2024-01-01T00:00:00Z",
    ]
