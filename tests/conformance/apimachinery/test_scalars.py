"""Send awkward strings and numbers through YAML and JSON in both directions, with kubectl as the judge."""

import json
import os
import random
import re
import subprocess
from typing import Any

import pytest
import yaml

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.inputs.documents import parse_documents
from kube32_sim.apimachinery.serializer import jsontext, yamltext
from tests.support.programs import DEFAULT_KUBECTL
from tests.support.seeds import choose_size, seeds

pytestmark = pytest.mark.parametrize("seed", seeds(range(choose_size(3, long=50))))

COUNT = 2000
NUMBER_PARTS = (
    *("0", "1", "7", "9", "00", "17", "308", "999", "f", "_", "-", "+", ".", "e", "E", "0b", "0B", "0o", "0x", "0x1p"),
    *("1" * 21, "0" * 70, str(2**53 + 1), str(2**63 - 1), str(2**63), str(2**64 - 1), str(2**64)),
)
WORDS = ("y", "No", "oN", "off", "null", "nULL", "~", "true", ".iNf", "-.nan", "inf", "NaN", "2001-1-2", "1:30", "=")
SYNTAX = (*" \t\n\r:#'\"\\|>&*!%@`,[]{}?", ".inf", ".NaN", "<<", "---", "...", "T1:2:3Z")
UNUSUAL_CHARACTERS = "\0\x85\xa0\u2028\ufeffé😀"


def generate_plain_scalars(rng: random.Random) -> list[str]:
    """Return text that is valid YAML without quotes, much of which is a number or nearly one."""
    numbers = ("".join(rng.choices(NUMBER_PARTS, k=rng.randint(1, 4))) for _ in range(COUNT))
    commits = (f"{rng.randrange(100)}e{rng.randrange(10 ** rng.randint(1, 5))}" for _ in range(COUNT // 10))
    return [text for text in (*WORDS, "8e41234", "0b-1", *numbers, *commits) if text != "-"]


def generate_values(rng: random.Random) -> list[Any]:
    parts = (*WORDS, *SYNTAX, *UNUSUAL_CHARACTERS, "1", "-")
    strings = [*generate_plain_scalars(rng), *("".join(rng.choices(parts, k=rng.randint(0, 4))) for _ in range(COUNT))]
    integers = [rng.randint(-(2**bits), 2**bits - 1) for bits in range(64)]
    floats = [rng.uniform(-1, 1) * 10.0**exponent for exponent in (*range(-30, 15), -320, 30, 308)]
    return [*strings, *({text: text} for text in strings[-COUNT:]), *integers, *floats, True, False, None]


def build_object(values: Any) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}, "values": values}


def convert_with_kubectl(text: str, output: str) -> bytes:
    command = [DEFAULT_KUBECTL.path(), "annotate", "--local", "-f-", f"-o{output}", "a=b"]
    return subprocess.run(
        command, input=text.encode(), stdout=subprocess.PIPE, check=True, env={"KUBECONFIG": os.devnull}
    ).stdout


def round_as_go(value: Any) -> Any:
    """Turn an integer beyond int64 into a float, which is how kubectl holds it."""
    return float(value) if isinstance(value, int) and abs(value) >= 2**63 else value


def find_changes(inputs: list[Any], expected: list[Any], actual: list[Any]) -> list[tuple[Any, Any, Any]]:
    """Return the input and both results wherever the results differ."""
    return [
        (source, left, right)
        for source, left, right in zip(inputs, expected, actual, strict=True)
        if not is_json_equal(round_as_go(left), round_as_go(right))
    ]


def read_values(data: bytes) -> list[Any]:
    (document,) = parse_documents(data.decode())
    assert document.error_message is None
    values: list[Any] = document.value["values"]
    return values


def test_unquoted_yaml_is_read_as_kubectl_reads_it(seed: int) -> None:
    scalars = generate_plain_scalars(random.Random(seed))
    text = yamltext.dumps(build_object("LIST")).replace(" LIST", "".join(f"\n- {scalar}" for scalar in scalars))
    expected = jsontext.loads(convert_with_kubectl(text, "json"))["values"]
    assert find_changes(scalars, expected, read_values(text.encode())) == []


@pytest.mark.parametrize("allow_unicode", [False, True])
def test_our_yaml_is_read_back_unchanged(seed: int, allow_unicode: bool) -> None:
    values = generate_values(random.Random(seed))
    text = yamltext.dumps(build_object(values), allow_unicode=allow_unicode)
    assert find_changes(values, values, read_values(convert_with_kubectl(text, "json"))) == []
    assert find_changes(values, values, read_values(text.encode())) == []
    assert find_changes(values, values, yaml.load(text, yaml.CSafeLoader)["values"]) == []


def test_yaml_from_kubectl_is_read_as_kubectl_reads_it(seed: int) -> None:
    # kubectl cannot write U+0085 as YAML, and does not quote the key `<<`.
    values = [value for value in generate_values(random.Random(seed)) if not re.search(r"\\x85|'<<':", ascii(value))]
    # kubectl changes a few values itself when it writes YAML, so the original ones are not the expected result.
    text = convert_with_kubectl(json.dumps(build_object(values), ensure_ascii=False), "yaml")
    expected = read_values(convert_with_kubectl(text.decode(), "json"))
    assert find_changes(values, expected, read_values(text)) == []
