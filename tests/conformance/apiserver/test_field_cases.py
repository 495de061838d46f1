"""Test the field cases about validation and admission."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case


def test_patch_cannot_set_deletion_timestamp(cluster: Kube32) -> None:
    apply_case(cluster, "deletion-timestamp")
    with pytest.raises(ApiError, match=r"metadata\.deletionTimestamp: .*field is immutable") as error:
        cluster.patch("configmap/guarded", {"metadata": {"deletionTimestamp": "2020-01-01T00:00:00Z"}})
    assert error.value.code == 422


def test_pod_mounts_its_service_account_token(cluster: Kube32) -> None:
    apply_case(cluster, "no-token-volume")
    spec = cluster.get("pod/app")["spec"]
    (mount,) = spec["containers"][0]["volumeMounts"]
    assert mount["mountPath"] == "/var/run/secrets/kubernetes.io/serviceaccount"
    assert [volume["name"] for volume in spec["volumes"]] == [mount["name"]]


def test_request_for_an_administrators_certificate_is_forbidden(cluster: Kube32) -> None:
    message = "use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed"
    with pytest.raises(ApiError, match=message) as caught:
        apply_case(cluster, "signing-request-admission")
    assert caught.value.code == 403


def test_policy_against_crd_updates_does_not_block_deletion(cluster: Kube32) -> None:
    apply_case(cluster, "crd-deletion-needs-update")
    with pytest.raises(ApiError, match="These CRDs must not be changed"):
        cluster.patch("crd/gadgets.example.com", {"metadata": {"labels": {"changed": "true"}}})
    cluster.delete("crd/gadgets.example.com")
    cluster.advance(1)
    assert not cluster.list("crds")
