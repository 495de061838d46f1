"""Test the generator of the OpenAPI definitions, and that the committed file is current."""

import gzip
import json
from pathlib import Path

import pytest

from kube32_sim.apimachinery.schema import INT_OR_STRING_DEFINITION, get_json_type, get_ref_key
from tools import generate_openapi_definitions as generator


def test_definitions_come_from_a_copy_of_swagger_json(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(generator, "SWAGGER", tmp_path / "swagger.json")
    monkeypatch.setattr(generator, "DEFINITIONS", tmp_path / "definitions.json.gz")
    upstream = {"List": {"items": {"$ref": "#/definitions/Item"}}, INT_OR_STRING_DEFINITION: {"type": "string"}}
    generator.SWAGGER.write_text(json.dumps({"definitions": upstream}))

    generator.main([])

    definitions = json.loads(gzip.decompress(generator.DEFINITIONS.read_bytes()))
    assert get_ref_key(definitions["List"]["items"]) == "Item"
    assert get_json_type(definitions[INT_OR_STRING_DEFINITION]) is None


@pytest.mark.slow
def test_committed_definitions_are_current() -> None:
    # Compare the contents, because versions of zlib compress them differently.
    is_current = gzip.decompress(generator.DEFINITIONS.read_bytes()) == generator.build_definitions()
    assert is_current, "run python -m tools.generate_openapi_definitions"
