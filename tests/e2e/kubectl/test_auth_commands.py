"""Run the `kubectl auth` commands against a server with RBAC enabled."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from tests.support.kubectl import Kubectl
from tests.support.servers import Server

pytestmark = pytest.mark.slow

ROLES = """
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader, namespace: default}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reader, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: readers}]
"""


def test_auth_reconcile_grants_permissions_that_can_i_reports(
    start_server: Callable[..., AbstractContextManager[Server]], tmp_path: Path
) -> None:
    options = ("--authorization-mode=RBAC", "--tls-self-signed", "--nodes", "1")
    with start_server(*options) as server:
        kubectl = Kubectl(server.kubeconfig, tmp_path)
        assert "rolebinding.rbac.authorization.k8s.io/reader reconciled" in kubectl(
            "auth", "reconcile", "-f", "-", stdin=ROLES
        )
        assert kubectl("auth", "can-i", "get", "configmaps", "--as=x", "--as-group=readers").strip() == "yes"
        assert kubectl.run("auth", "can-i", "get", "configmaps", "--as=x").stdout.strip() == "no"
        assert kubectl("auth", "can-i", "get", "/healthz", "--as=x").strip() == "yes"
        assert "system:masters" in kubectl("auth", "whoami")
        assert "forbidden" in kubectl.fails("get", "nodes", "--as=x")
