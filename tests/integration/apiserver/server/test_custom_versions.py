"""Warnings for a custom resource whose apiVersion differs from the version in the URL."""

from __future__ import annotations

import pytest

from kube32_sim.cluster.cluster import Cluster
from tests.support.crds import CRDS, custom_object, definition, object_schema, version
from tests.support.wire import RawConnection

SPEC = {"type": "object", "properties": {"size": {"type": "integer"}}}


@pytest.mark.parametrize(
    ("api_version", "warnings"),
    [
        ("example.com/v1beta1", ['299 - "unknown field \\"spec.more\\""']),
        ("example.com/v3", ['299 - "unknown field \\"spec\\""']),
    ],
)
async def test_unknown_field_warnings_use_schema_of_body_version(
    bare: Cluster, wire: RawConnection, api_version: str, warnings: list[str]
) -> None:
    versions = [
        version(schema=object_schema(spec=SPEC)),
        version("v1beta1", schema=object_schema(spec=SPEC), stored=False),
    ]
    await bare.client.create(CRDS, "", definition("widgets", "Widget", *versions))
    body = custom_object("a", api_version=api_version, spec={"size": 1, "more": 2})
    response = await wire("POST", "/apis/example.com/v1/namespaces/default/widgets", body)
    assert response.status == 400
    assert f"({api_version}) does not match the expected API version" in response.json()["message"]
    assert response.headers.get("warning", []) == warnings
