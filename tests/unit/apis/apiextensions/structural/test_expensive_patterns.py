"""Check that expensive regular expressions leave the event loop, and that those too slow to compile are rejected."""

import threading

import pytest

from kube32_sim.apimachinery.errors import invalid, invalid_value
from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apis.apiextensions.structural import patterns
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher, find_all

LONG = "y{1000}" * 5


@pytest.fixture(autouse=True)
def clear_caches():
    for function in (compile_matcher, patterns._compile_small_pattern, patterns._compile_large_pattern):
        function.cache_clear()


@pytest.mark.parametrize(
    ("expressions", "text", "is_offloaded"),
    [
        (["x+"], "x" * 30_000, False),
        (["x|y{1000}"], "x" * 30_000, True),
        ([rf"x|\pL{{{count}}}" for count in range(15, 20)], "x", True),
        ([r"x|\pL{100}"], "x", True),
        (["x{0,1000}" * 5], "x", True),
    ],
    ids=["cheap", "slow match", "many patterns", "large program", "slow compilation"],
)
async def test_only_expensive_patterns_leave_the_event_loop(expressions, text, is_offloaded):
    def match():
        assert all(compile_matcher(pattern)(text) for pattern in expressions)
        return threading.current_thread()

    assert (await run_step(match) is not threading.current_thread()) is is_offloaded


def test_large_pattern_finds_all_matches():
    numbers = [str(number) for number in range(17)]
    assert list(find_all(f"[0-9]+|{LONG}", "é".join(numbers))) == numbers


@pytest.mark.parametrize(("suffix", "message"), [("(", "missing closing"), (r"\C", "invalid escape sequence")])
def test_invalid_large_pattern_raises_go_error_message(suffix, message):
    with pytest.raises(PatternError, match=message):
        compile_matcher(LONG + suffix)


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        (r"^[\p{L}\p{Z}\p{N}_.:/=+\-@]{1,256}$", "cost center/é"),
        (r"^[\p{L}\p{M}\p{S}\p{N}\p{P}]{1,256}$", "é"),
        (r"^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\.){0,15}[a-z]{2,63}$", "www.example.com"),
        (r"^arn:[^:]{1,1000}:[^:]{0,1000}:[^:]{0,1000}:[^:]{0,1000}:.{1,1000}$", "arn:aws:s3:::bucket"),
        ("[?*+|]" * 3000, "?" * 3000),
    ],
    ids=["tag value", "user name", "host name", "ARN", "operators in a class"],
)
def test_large_patterns_of_real_schemas_are_accepted(pattern, text):
    assert compile_matcher(pattern)(text)


@pytest.mark.parametrize(
    ("pattern", "limit"),
    [
        ("x{0,1000}" * 200, "6,000 alternatives and optional repetitions"),
        ("x?" * 6_001, "6,000 alternatives and optional repetitions"),
        (f"(?:{'x?' * 1500}){{500}}", "6,000 alternatives and optional repetitions"),
        (f"(?:{'x?' * 1500})(?i){{500}}", "6,000 alternatives and optional repetitions"),
        ("|".join("w" for _ in range(6_002)), "6,000 alternatives and optional repetitions"),
        ("x" * 25_001, "25,000 characters"),
        (r"\pL{500}", "8 MiB for the compiled program"),
    ],
    ids=["counts", "question marks", "repeated group", "count after flags", "alternatives", "length", "program size"],
)
def test_pattern_that_is_slow_to_compile_is_rejected_with_its_limit(pattern, limit):
    with pytest.raises(PatternError, match=rf"expression too large to compile quickly \(kube32-sim allows {limit};"):
        compile_matcher(pattern)


def test_limit_survives_the_shortening_of_a_long_response():
    pattern = "x" * 30_000
    with pytest.raises(PatternError) as caught:
        compile_matcher(pattern)
    status = invalid("", "Gadget", "g", [invalid_value("pattern", pattern, str(caught.value))]).to_status()
    assert "allows 25,000 characters" in status["message"]
    assert "allows 25,000 characters" in status["details"]["causes"][0]["message"]
