"""Test the rewording of messages that name a flag of `serve`."""

import ast
import re
from collections.abc import Iterator

import pytest

from kube32_sim.apiserver.authentication.local_users import CLOSED_DENIAL, OTHER_USER_DENIAL
from kube32_sim.apiserver.filters.idle import BUSY_WARNING
from kube32_sim.testing.hints import replace_flags, reword_hints
from tests.support.servers import CLONE

COMMAND_LINE_CODE = re.compile(r"kube32_sim/(cli|options|shell|storage|testing|features/(preview|snapshot))/")
"""Packages whose messages are about a command line or a failed start, so that `reword_hints` never gets them."""
OTHER_TEXTS = re.compile(r"log[._]|(Option|Store|Kubeconfig|ForeignServer)Error|(\w+\.)?describe_(boolean|string)$")
"""Calls whose texts it never gets either: log lines, errors of options, files and servers, and field descriptions."""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("start the simulator with --profile kubernetes", 'use @pytest.mark.kube32(profile="kubernetes")'),
        ("use --storage-provisioner a.io; b", 'use @pytest.mark.kube32(storage_provisioners=["a.io"]); b'),
        ("use --webhook-route a/b=HOST:PORT", 'use @pytest.mark.kube32(webhook_routes=["a/b=HOST:PORT"])'),
        ("use --tls-self-signed for it", "use @pytest.mark.kube32(tls_self_signed=True) for it"),
        ("add a larger board with --nodes or --board-file", "add a larger board with the option nodes or board_file"),
    ],
)
def test_remedy_names_the_marker(text: str, expected: str) -> None:
    assert reword_hints(text) == expected


def test_remedy_names_the_setting_for_the_session_fixture() -> None:
    expected = "use the pytest setting kube32_profile = kubernetes"
    assert reword_hints("use --strict", "kube32_session") == "use the pytest setting kube32_strict = true"
    assert reword_hints("use --profile kubernetes", "kube32_session") == expected


@pytest.mark.parametrize("text", ["a\n   | use --port 80", "the command `use --port 80`", "use --force 1", "--port 80"])
def test_flags_of_other_programs_are_kept(text: str) -> None:
    assert reword_hints(text) == text


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('invalid value "--port" for --nodes: must be', 'invalid value "--port" for nodes: must be'),
        ("--clock-speed requires --clock ticking, not real", 'clock_speed requires clock="ticking", not real'),
        ("omit --firmware 0.1.", 'omit firmware="0.1".'),
        ("add --tls-self-signed", "add tls_self_signed=True"),
        ('invalid value "1" for --strict: no', 'invalid value "1" for strict: no'),
        ("raise --request-timeout", "raise limits.request_timeout"),
    ],
)
def test_flags_in_an_error_become_keywords(text: str, expected: str) -> None:
    assert replace_flags(text) == expected


def iter_messages(node: ast.AST) -> Iterator[str]:
    """Yield the strings in a syntax tree, except for docstrings and the arguments of `OTHER_TEXTS`."""
    match node:
        case ast.Expr(ast.Constant()):
            pass
        case ast.Call(function) if OTHER_TEXTS.match(ast.unparse(function)):
            pass
        case ast.Constant(str(text)):
            yield text
        case ast.JoinedStr(parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else "VALUE" for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from iter_messages(child)


def test_every_message_that_suggests_a_flag_of_serve_is_reworded() -> None:
    paths = [*CLONE.glob("kube32_sim/**/*.py"), *CLONE.glob("controllers/**/*.py")]
    sources = [path.read_bytes() for path in paths if not COMMAND_LINE_CODE.search(path.as_posix())]
    messages = [text for source in sources if b"--" in source for text in iter_messages(ast.parse(source))]
    assert "use --profile kubernetes to simulate Kubernetes" in messages
    # A flag at the start, before a colon or in parentheses names the cause of a problem instead of a remedy.
    remedies = [reword_hints(text) for text in messages if not re.search(r"^--|--[\w-]+[:)]", text)]
    remedies.remove(BUSY_WARNING)  # It names a member of `limits`, for which `reword_hints` has no wording.
    remedies.remove(OTHER_USER_DENIAL)  # Its remedy is for another user's simulator, so it names every form.
    remedies.remove(CLOSED_DENIAL)  # So does this one, whose sender is unknown.
    still_with_flags = [text for text in remedies if replace_flags(text) != text]
    assert still_with_flags == [], "write `use --flag VALUE`, or add the wording to testing/hints.py"
