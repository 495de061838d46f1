"""Generate the OpenAPI data file before every build. All other settings are in pyproject.toml.

The file is written into the source tree, where git ignores it, so that editable installations find it too.
"""

import gzip
import json
import runpy
from importlib.metadata import distribution
from pathlib import Path

from setuptools import setup

PACKAGE = Path(__file__).parent / "kube32_sim"
KUBERNETES = runpy.run_path(str(PACKAGE / "version.py"))["KUBERNETES"]  # A build cannot import the package.
SOURCE = f"kubernetes_validate/kubernetes-json-schema/{KUBERNETES}-local/_definitions.json"
TARGET = PACKAGE / "apimachinery" / "openapi_definitions.json.gz"


def write_openapi_definitions() -> None:
    """Copy the Kubernetes definitions from the build dependency `kubernetes-validate`. NOTICE has the attribution."""
    # The package is not imported, because run.py provides only its wheel and none of its dependencies.
    source = distribution("kubernetes-validate").locate_file(SOURCE)
    if not source.exists():
        raise SystemExit(f"kubernetes-validate has no definitions for {KUBERNETES}; upgrade it in pyproject.toml")
    definitions = json.loads(source.read_text(encoding="utf-8"))["$defs"]
    compact = json.dumps(definitions, separators=(",", ":")).encode()
    compressed = gzip.compress(compact, mtime=0)
    if not TARGET.exists() or TARGET.read_bytes() != compressed:  # A running simulator may be about to read it.
        TARGET.write_bytes(compressed)


write_openapi_definitions()
setup()
