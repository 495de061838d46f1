"""Check that a Role allows each request of a program. Run with `pytest examples/testing`."""

from typing import Any

import pytest
from kubernetes import client, config

from kube32_sim.testing import ClientRequest, Kube32

RBAC = """
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: robot}
rules: [{apiGroups: [""], resources: [pods], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: robot}
subjects: [{kind: ServiceAccount, name: robot, namespace: default}]
"""
NAMESPACE = "default"
ACCOUNT = f"system:serviceaccount:{NAMESPACE}:robot"
GROUPS = ["system:authenticated", "system:serviceaccounts", f"system:serviceaccounts:{NAMESPACE}"]
ATTRIBUTES = ("verb", "group", "resource", "subresource", "namespace", "name")


def is_allowed(request: ClientRequest, **changes: str) -> bool:
    fields: dict[str, Any] = {name: getattr(request, name) for name in ATTRIBUTES} | changes
    if request.verb == "create" and not request.subresource:
        fields["name"] = ""  # Kubernetes authorizes a request before it reads the name in the body.
    if request.resource == "namespaces" and not request.group:
        fields["namespace"] = fields["name"]  # A Role can grant access to the Namespace that it is in.
    attributes = client.V1ResourceAttributes(**fields)
    spec = client.V1SubjectAccessReviewSpec(user=ACCOUNT, groups=GROUPS, resource_attributes=attributes)
    review = client.AuthorizationV1Api().create_subject_access_review(client.V1SubjectAccessReview(spec=spec))
    return bool(review.status and review.status.allowed)


@pytest.mark.kube32(profile="kubernetes")
def test_role_allows_each_request(kube32: Kube32) -> None:
    kube32.apply(RBAC)
    config.load_kube_config()
    client.CoreV1Api().list_namespaced_pod("default")  # Run your program here.

    requests = kube32.requests()
    assert requests
    for request in requests:
        assert is_allowed(request), f"the Role does not allow {request}"
        creates_missing_object = request.verb in ("patch", "update") and request.code == 201
        opens_stream = request.subresource in ("exec", "attach", "portforward")  # Python sends these as a `get`.
        if creates_missing_object or opens_stream:
            assert is_allowed(request, verb="create"), f"the Role does not allow {request} without the verb `create`"
