"""Let the copy's scripts find out that a Service does not exist, and nothing else about the network."""

from kube32_sim.kubelet.runtime.scripts.network import ClusterNetwork, _Service
from kube32_sim.storage.objects import StoredObject


class MissingServices(ClusterNetwork):
    """A network in which every Service is an alias for a host outside the cluster, so that no request is simulated.

    Only the watched pods run their scripts, and the copy has no endpoints. So a request to a Service that exists could
    fail here although it succeeds in the cluster.
    """

    def find_service(self, key: str) -> _Service | None:
        # Every cluster has the API server's Service, even if an export lacks it.
        exists = key == "default/kubernetes" or super().find_service(key) is not None
        return _Service({"spec": {"type": "ExternalName"}}) if exists else None

    def find_by_address(self, address: str) -> None:
        return None

    def _has_custom_resource(self, crd: StoredObject, namespace: str) -> bool:
        """Let the request fail, so that `find_doubt_about_services` can name the operator in a warning."""
        return False
