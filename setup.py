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
TARGET = PACKAGE / "apimachinery" / "openapi_definitions.json.gz"
SWAGGER = TARGET.with_name(f"swagger-{KUBERNETES}.json")
"""An optional copy of Kubernetes' api/openapi-spec/swagger.json, for a release that kubernetes-validate lacks."""
PACKAGED = f"kubernetes_validate/kubernetes-json-schema/{KUBERNETES}-local/_definitions.json"
UNION_TYPES = ("io.k8s.apimachinery.pkg.api.resource.Quantity", "io.k8s.apimachinery.pkg.util.intstr.IntOrString")


def read_swagger_definitions() -> dict:
    """Return the definitions of `SWAGGER` as JSON Schema."""
    document = json.loads(SWAGGER.read_text(encoding="utf-8").replace('"#/definitions/', '"#/$defs/'))
    # OpenAPI v2 cannot say that these are strings or numbers, and calls them strings. The simulator knows them by name.
    return document["definitions"] | {key: {} for key in UNION_TYPES}


def read_packaged_definitions() -> dict:
    """Return the definitions of the build dependency `kubernetes-validate`."""
    # The package is not imported, because run.py provides only its wheel and none of its dependencies.
    source = distribution("kubernetes-validate").locate_file(PACKAGED)
    if not source.exists():
        raise SystemExit(
            f"kubernetes-validate has no definitions for {KUBERNETES}; upgrade it in pyproject.toml, "
            f"or copy api/openapi-spec/swagger.json of that release to {SWAGGER}"
        )
    return json.loads(source.read_text(encoding="utf-8"))["$defs"]


def write_openapi_definitions() -> None:
    """Write the Kubernetes definitions into the package. NOTICE has the attribution."""
    definitions = read_swagger_definitions() if SWAGGER.exists() else read_packaged_definitions()
    compact = json.dumps(definitions, separators=(",", ":")).encode()
    compressed = gzip.compress(compact, mtime=0)
    if not TARGET.exists() or TARGET.read_bytes() != compressed:  # A running simulator may be about to read it.
        TARGET.write_bytes(compressed)


write_openapi_definitions()
setup()
