"""Check that the devices which a pod claims are reserved for it."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.pod_claims import is_reserved_for, list_claim_references
from kube32_sim.client import RESOURCE_CLAIMS, Client
from kube32_sim.kubelet.state.rejection import FAILED_DEVICES, Rejection


async def check_resource_claims(client: Client, pod: JsonObject) -> Rejection | None:
    """Return a rejection unless all of a pod's ResourceClaims are reserved for it, which implies their allocation."""
    for reference in list_claim_references(pod):
        if problem := await _check_resource_claim(client, pod, reference.claim):
            message = f"Failed to prepare dynamic resources: prepare dynamic resources: {problem}"
            return Rejection(FAILED_DEVICES, message)
    return None


async def _check_resource_claim(client: Client, pod: JsonObject, name: str) -> str:
    metadata = pod["metadata"]
    if not name:
        return f'pod "{metadata["namespace"]}/{metadata["name"]}": ResourceClaim not created yet'
    try:
        claim = await client.get(RESOURCE_CLAIMS, metadata["namespace"], name)
    except ApiError as error:
        return f"fetch ResourceClaim {name}: {error.message}"
    if is_reserved_for(claim, metadata["uid"]):
        return ""
    user = f"pod {metadata['name']} ({metadata['uid']})"
    return f"{user} is not allowed to use ResourceClaim {name} ({claim['metadata']['uid']})"
