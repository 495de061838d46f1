"""Test the rewording of messages that name a flag of `serve`."""

from __future__ import annotations

import pytest

from kube32_sim.testing.hints import replace_flags, reword_hints


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("start the simulator with --profile kubernetes", 'use @pytest.mark.kube32(profile="kubernetes")'),
        ("use --storage-provisioner a.io; b", 'use @pytest.mark.kube32(storage_provisioners=["a.io"]); b'),
        ("use --webhook-route a/b=HOST:PORT", 'use @pytest.mark.kube32(webhook_routes=["a/b=HOST:PORT"])'),
        ("add a larger board with --nodes or --board-file", "add a larger board with the option nodes or board_file"),
    ],
)
def test_remedy_names_the_marker(text: str, expected: str) -> None:
    assert reword_hints(text) == expected


def test_remedy_names_the_setting_for_the_session_fixture() -> None:
    expected = "use the pytest setting kube32_profile = kubernetes"
    assert reword_hints("use --profile kubernetes", "kube32_session") == expected


@pytest.mark.parametrize("text", ["a\n   | use --port 80", "the command `use --port 80`", "use --force 1", "--port 80"])
def test_flags_of_other_programs_are_kept(text: str) -> None:
    assert reword_hints(text) == text


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('invalid value "--port" for --nodes: must be', 'invalid value "--port" for nodes: must be'),
        ("--clock-speed requires --clock ticking, not real", 'clock_speed requires clock="ticking", not real'),
        ("add --tls-self-signed", "add tls_self_signed=True"),
        ('invalid value "1" for --strict: no', 'invalid value "1" for strict: no'),
        ("raise --request-timeout", "raise limits.request_timeout"),
    ],
)
def test_flags_in_an_error_become_keywords(text: str, expected: str) -> None:
    assert replace_flags(text) == expected
