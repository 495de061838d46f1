"""Run the replicas of docs/how-to/server.md on free ports and with fewer nodes."""

import re
import shlex
import signal
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.documents import Page, blocks, commands, run, user_environment
from tests.support.etcd import running_etcd
from tests.support.http import Http
from tests.support.ports import reserve_port
from tests.support.replicas import STABLE, expire_lease
from tests.support.servers import clean_up_process, start_command, wait_for_server_url
from tests.support.waiting import WAIT_TIMEOUT, until

pytestmark = pytest.mark.slow

PAGE = Page("docs/how-to/server.md")


def substitute(text: str, replacements: dict[str, str]) -> str:
    return re.sub(r"\b\d+\b|/tmp\b", lambda match: replacements.get(match[0], match[0]), text)


def test_replicas_share_state_and_survive_leader_kill(tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd, ExitStack() as stack:
        replacements = {port: str(reserve_port()) for port in ("6443", "6444", "6445")}
        replacements |= {"2379": str(etcd.port), "500": "4", "1000": "8", "/tmp": str(tmp_path)}
        earlier_sections, _, section = PAGE.text.partition("## Run several replicas")
        text = substitute(section, replacements)
        _, server_lines, kubelet_lines = (block.splitlines() for block in blocks(text, "sh"))
        servers, urls = [], []
        for number, line in enumerate(server_lines):
            log = tmp_path / f"server-{number}.log"
            servers.append(start_command([*shlex.split(line)[2:], *STABLE], log))
            stack.callback(clean_up_process, servers[-1])
            urls.append(wait_for_server_url(servers[-1], log))
        for number, line in enumerate(kubelet_lines):
            log = tmp_path / f"boards-{number}.log"
            process = start_command(shlex.split(line)[2:], log)
            stack.callback(clean_up_process, process)
            until(lambda log=log: "registered: " in log.read_text(), "the nodes are registered")

        environment = user_environment(tmp_path, tmp_path / "kube32-one")
        originals = {new: old for old, new in replacements.items()}
        for index, command in enumerate(commands(text), len(commands(earlier_sections))):
            if "leaseTransitions" in command.text:
                servers[0].send_signal(signal.SIGKILL)
                with closing(Http(urls[1])) as client:
                    expire_lease(client)
            PAGE.check_output(index, substitute(run(command.text, environment), originals))
        assert servers[0].wait(timeout=WAIT_TIMEOUT) == -signal.SIGKILL
        for number, process in enumerate(servers[1:], 1):
            process.send_signal(signal.SIGTERM)
            assert process.wait(timeout=WAIT_TIMEOUT) == 0
            assert "Traceback" not in (tmp_path / f"server-{number}.log").read_text()
