"""Schemas of AdmissionReview and ConversionReview, against which the replies of webhooks are decoded.

Kubernetes publishes none, because it does not serve these kinds. They follow `admission/v1/types.go` of k8s.io/api
and `pkg/apis/apiextensions/v1/types.go` of apiextensions-apiserver.
"""

from kube32_sim.apimachinery.types import JsonObject

_PREFIX = "io.k8s.webhook"
_STRING: JsonObject = {"type": "string"}
_BOOLEAN: JsonObject = {"type": "boolean"}
_STATUS: JsonObject = {"$ref": "#/$defs/io.k8s.apimachinery.pkg.apis.meta.v1.Status"}
_OBJECTS: JsonObject = {"type": "array", "items": {"$ref": "#/$defs/io.k8s.apimachinery.pkg.runtime.RawExtension"}}

# A reply may repeat the request, which is decoded although nothing reads it.
_FIELDS: dict[str, JsonObject] = {
    "AdmissionRequest": {
        **dict.fromkeys(("uid", "subResource", "requestSubResource", "name", "namespace", "operation"), _STRING),
        "userInfo": {"$ref": "#/$defs/io.k8s.api.authentication.v1.UserInfo"},
        "dryRun": _BOOLEAN,
    },
    "AdmissionResponse": {
        "uid": _STRING,
        "allowed": _BOOLEAN,
        "status": _STATUS,
        "patch": {"type": "string", "format": "byte"},
        "patchType": _STRING,
        "auditAnnotations": {"type": "object", "additionalProperties": _STRING},
        "warnings": {"type": "array", "items": _STRING},
    },
    "ConversionRequest": {"uid": _STRING, "desiredAPIVersion": _STRING, "objects": _OBJECTS},
    "ConversionResponse": {"uid": _STRING, "convertedObjects": _OBJECTS, "result": _STATUS},
}


def get_definition_key(version: str, name: str) -> str:
    return f"{_PREFIX}.{version}.{name}"


def build_definitions() -> dict[str, JsonObject]:
    definitions = {}
    for version in ("v1", "v1beta1"):
        structs = dict(_FIELDS)
        for purpose in ("Admission", "Conversion"):
            structs[f"{purpose}Review"] = {
                "apiVersion": _STRING,
                "kind": _STRING,
                "request": {"$ref": f"#/$defs/{get_definition_key(version, f'{purpose}Request')}"},
                "response": {"$ref": f"#/$defs/{get_definition_key(version, f'{purpose}Response')}"},
            }
        for name, fields in structs.items():
            definitions[get_definition_key(version, name)] = {"type": "object", "properties": fields}
    return definitions
