"""`kubectl explain` for all built-in kinds, with OpenAPI v2 and v3."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.discovery import list_sorted_group_versions
from tests.support.kubectl import Kubectl
from tests.support.text import section

OPENAPI_V2 = ("--output", "plaintext-openapiv2")
KINDS = sorted((row.plural, row.api_version, row.kind) for row in build_builtin_table())


@pytest.mark.slow
def test_explain_recursive_works_for_every_kind(kubectl: Kubectl) -> None:
    def explain(kind: tuple[str, str, str]) -> str:
        plural, version, _ = kind
        return kubectl.run_without_warnings("explain", plural, f"--api-version={version}", "--recursive")

    with ThreadPoolExecutor(2) as pool:
        for (_, version, kind), text in zip(KINDS, pool.map(explain, KINDS), strict=True):
            assert section(text, "KIND").strip() == kind
            assert section(text, "VERSION").strip() == version.rpartition("/")[2]
            assert section(text, "DESCRIPTION").strip()
            assert "  apiVersion\t<string>" in text


@pytest.mark.slow
def test_explain_with_openapi_v2_works_for_every_group(kubectl: Kubectl) -> None:
    table = build_builtin_table()
    for group, versions in list_sorted_group_versions(table).items():
        resource = table.list_resource_types(group, versions[0])[-1]
        text = kubectl.run_without_warnings(
            "explain", resource.plural, f"--api-version={resource.api_version}", "--recursive", *OPENAPI_V2
        )
        assert text.startswith(f"KIND:     {resource.kind}\nVERSION:  {resource.api_version}\n"), resource
        assert "\n   metadata\t<Object>\n" in text


@pytest.mark.slow
def test_explain_lists_enum_values(kubectl: Kubectl) -> None:
    text = kubectl("explain", "pod.spec.restartPolicy")
    assert "FIELD: restartPolicy <string>\nENUM:\n    Always\n    Never\n    OnFailure\n" in text
    assert 'Possible enum values:\n     - `"Always"`' in text
    assert '- `"OnFailure"`' in kubectl("explain", "pod.spec.restartPolicy", *OPENAPI_V2)


def test_explain_resolves_nested_fields(kubectl: Kubectl) -> None:
    text = kubectl("explain", "deployment.spec.template.spec.containers.resources.limits")
    assert "FIELD: limits <map[string]Quantity>" in text
    assert "FIELD: metadata <ObjectMeta>" in kubectl("explain", "cm.metadata")
    assert "port\t<integer> -required-" in kubectl("explain", "service.spec.ports")
    assert "schedule\t<string> -required-" in kubectl("explain", "cronjob.spec")
    assert "fieldsV1\t<FieldsV1>" in kubectl("explain", "pod.metadata.managedFields")


def test_explain_honors_api_version_flag(kubectl: Kubectl) -> None:
    old = kubectl("explain", "hpa.spec", "--api-version=autoscaling/v1")
    assert "targetCPUUtilizationPercentage" in old
    assert "metrics" in kubectl("explain", "hpa.spec")
    error = kubectl.fails("explain", "hpa", "--api-version=autoscaling/v9")
    assert error == 'error: couldn\'t find resource for "autoscaling/v9, Resource=horizontalpodautoscalers"\n'


@pytest.mark.sample(1)
@pytest.mark.parametrize("form", [(), OPENAPI_V2])
@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("pod.spec.nope", 'error: field "nope" does not exist'),
        ("nosuch", 'the server doesn\'t have a resource type "nosuch"'),
    ],
)
def test_explain_fails_for_unknown_field_or_resource(
    kubectl: Kubectl, path: str, message: str, form: tuple[str, ...]
) -> None:
    assert kubectl.fails("explain", path, *form).strip().endswith(message)
