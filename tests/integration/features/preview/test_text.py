"""Test previews of manifests that are sent as text, as the dashboard sends them."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from kube32_sim import Cluster
from tests.support.http import Http
from tests.support.servers import CLONE

PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
POD = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: [{name: c, image: i}]}\n"
JSON_POD = '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"},"spec":{"containers":[{"name":"c","image":"i"}]}}'


@pytest.fixture(scope="module")
def api() -> Iterator[Http]:
    """Yield a client for two boards that run a DaemonSet."""
    with Cluster(clock="virtual") as cluster, closing(Http(cluster.url)) as http:
        cluster.apply(CLONE / "manifests" / "sensor.yaml")
        cluster.advance("30s")
        yield http


@pytest.mark.parametrize("text", [POD, JSON_POD, f"\ufeff---\n{POD}...\n# end".replace("\n", "\r\n")])
def test_text_is_read_like_a_file(api: Http, text: str) -> None:
    (placement,) = api.post(PREVIEWS, {"spec": {"text": text}})["status"]["placements"]
    assert placement["pod"] == "a"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("kind: Pod\nx: [\n\n", "document 1: yaml: line 2: did not find expected node content"),
        (
            f"{POD}---\na: 1\n\tb: 2\n",
            "document 2: yaml: line 7: found a tab character that violates indentation; "
            "indent this line with spaces instead of tabs",
        ),
        ('{"a": 1,\n', "document 1: line 1: invalid JSON: Expecting property name enclosed in double quotes"),
        (f"{POD}---\n{POD}", "document 2 (Pod a): duplicate of the object in document 1"),
        ("hello", "document 1: must be an object, not a string"),
        ("# nothing", "no objects found"),
    ],
)
def test_error_speaks_of_the_text(api: Http, text: str, message: str) -> None:
    code, status = api.request("POST", PREVIEWS, {"spec": {"text": text}})
    assert code == 422
    assert status["details"]["causes"] == [{"reason": "FieldValueInvalid", "field": "spec.text", "message": message}]


def test_manifest_without_a_namespace_goes_to_that_of_the_preview(api: Http) -> None:
    status = api.post(PREVIEWS, {"spec": {"namespace": "kube-public", "text": POD}})["status"]
    assert status["placements"][0]["namespace"] == "kube-public"


def test_yes_has_no_problems(api: Http) -> None:
    status = api.post(PREVIEWS, {"spec": {"text": POD}})["status"]
    assert "problems" not in status
    assert status["placements"][0]["result"] == "Starts"


def test_pod_that_gets_a_node_but_does_not_start_is_a_problem(api: Http) -> None:
    text = POD.replace("image: i", "image: i, envFrom: [{configMapRef: {name: missing}}]")
    status = api.post(PREVIEWS, {"spec": {"text": text}})["status"]
    assert status["problems"] == ["1 of 1 pods would not pass kubelet admission or not start"]
    assert status["placements"][0]["result"] == "DoesNotStart"


def test_kubernetes_profile_leaves_the_daemon_pods_of_boards_alone(api: Http) -> None:
    status = api.post(PREVIEWS, {"spec": {"profile": "kubernetes", "text": POD}})["status"]
    assert status.get("warnings", []) == []


def test_warning_names_the_document_and_not_the_field_of_the_request(api: Http) -> None:
    status = api.post(PREVIEWS, {"spec": {"text": POD.replace("image: i", "image: i, image: j")}})["status"]
    assert [warning.partition(":")[0] for warning in status["warnings"]] == ["document 1"]
