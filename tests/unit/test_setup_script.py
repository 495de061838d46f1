"""Test that setup.py can build a Kubernetes release that kubernetes-validate does not have."""

import gzip
import json
import runpy
import shutil
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kube32_sim.apimachinery.schema import INT_OR_STRING_DEFINITION, get_json_type, get_ref_key
from tests.support.servers import CLONE


def test_definitions_come_from_a_copy_of_swagger_json(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "setuptools", Mock())
    folder = tmp_path / "kube32_sim/apimachinery"
    folder.mkdir(parents=True)
    (tmp_path / "kube32_sim/version.py").write_text('KUBERNETES = "v1.99.0"')
    upstream = {"List": {"items": {"$ref": "#/definitions/Item"}}, INT_OR_STRING_DEFINITION: {"type": "string"}}
    (folder / "swagger-v1.99.0.json").write_text(json.dumps({"definitions": upstream}))

    runpy.run_path(shutil.copy(CLONE / "setup.py", tmp_path))

    definitions = json.loads(gzip.decompress((folder / "openapi_definitions.json.gz").read_bytes()))
    assert get_ref_key(definitions["List"]["items"]) == "Item"
    assert get_json_type(definitions[INT_OR_STRING_DEFINITION]) is None
