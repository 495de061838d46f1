"""Load valid objects of every stored kind that Kubernetes 1.34 lets clients create."""

from dataclasses import dataclass
from pathlib import Path

import orjson
import yaml

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table


@dataclass(frozen=True)
class Sample:
    """A resource type and the content of one or more valid objects."""

    resource_type: ResourceType
    variants: list[JsonObject]

    def collection(self, namespace: str) -> str:
        """Return the URL path of the collection. Cluster-scoped types ignore `namespace`."""
        entry = self.resource_type
        scope = f"/namespaces/{namespace}" if entry.namespaced else ""
        return f"/{'apis' if entry.group else 'api'}/{entry.api_version}{scope}/{entry.plural}"

    def build(self, name: str, namespace: str, variant: int = 0) -> JsonObject:
        """Return a new object. APIServices, CRDs and IPAddresses get a name in their own format instead of `name`."""
        text = orjson.dumps(self.variants[variant]).decode().replace("$namespace", namespace).replace("$name", name)
        obj = orjson.loads(text)
        obj.setdefault("metadata", {}).setdefault("name", name)
        return {"apiVersion": self.resource_type.api_version, "kind": self.resource_type.kind, **obj}


_TYPES = {f"{entry.api_version}/{entry.kind}": entry for entry in build_builtin_table()}
_CONTENT = yaml.load(Path(__file__).with_suffix(".yaml").read_text(), yaml.CSafeLoader)
SAMPLES = {key: Sample(_TYPES[key], variants) for key, variants in _CONTENT.items()}
"""Samples by API version and kind, such as `apps/v1/Deployment`."""
