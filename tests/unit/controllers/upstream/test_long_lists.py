"""Check that controllers do not read each item of one long list for each item of another."""

from kube32_controllers.upstream.assumed_secrets import AssumedSecretsController
from kube32_controllers.upstream.endpoints import EndpointsController

from kube32_sim.client import ENDPOINTS, NAMESPACES, ROLE_BINDINGS, ROLES, SERVICES
from tests.support.workload_objects import FakeLister

COUNT = 100
METADATA = {"name": "a", "namespace": "n", "uid": "u"}


class CountingDict(dict):
    """A dict that counts the calls of `get`."""

    reads = 0

    def get(self, *args):
        self.reads += 1
        return super().get(*args)


def test_mirroring_does_not_read_addresses_for_each_port():
    address, ports = CountingDict(ip="10.0.0.1"), [{"name": f"p{port}", "port": port} for port in range(COUNT)]
    subsets = [{"addresses": [item], "ports": ports} for item in (address, {"ip": "10.0.0.2"})]
    lister = FakeLister(
        {SERVICES: [{"metadata": METADATA, "spec": {}}], ENDPOINTS: [{"metadata": METADATA, "subsets": subsets}]}
    )
    (create,) = EndpointsController().reconcile("n/a", lister, 0).actions
    assert (len(create.obj["endpoints"]), create.obj["ports"]) == (2, ports)
    assert address.reads < COUNT


def test_assumed_secrets_do_not_read_rules_for_each_subject():
    rule = CountingDict(apiGroups=["apps"], resources=["deployments"], verbs=["get"])
    subjects = [{"kind": "ServiceAccount", "name": f"s{number}"} for number in range(COUNT)]
    lister = FakeLister(
        {
            NAMESPACES: [{"metadata": {"name": "n"}}],
            ROLES: [{"metadata": METADATA, "rules": [rule]}],
            ROLE_BINDINGS: [{"metadata": METADATA, "roleRef": {"kind": "Role", "name": "a"}, "subjects": subjects}],
        }
    )
    assert not AssumedSecretsController().reconcile("n", lister, 0).actions
    assert 0 < rule.reads < COUNT
