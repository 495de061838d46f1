"""Scenarios for ResourceClaims. No scheduler runs, so the scenarios allocate the claims themselves."""

from kube32_sim.apis.resource.pod_claims import FINALIZER
from tests.conformance.controllers.lockstep import Lockstep, scenario
from tests.support.objects import pod

CLAIM_SPEC = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}}
RESULT = {"request": "gpu", "driver": "gpu.example.com", "pool": "pool", "device": "gpu-0"}


async def allocate(both: Lockstep, pattern: str) -> None:
    await both.patch("ResourceClaim", pattern, metadata={"finalizers": [FINALIZER]})
    await both.patch("ResourceClaim", pattern, status={"allocation": {"devices": {"results": [RESULT]}}})


@scenario
async def resource_claim_from_template(both: Lockstep) -> None:
    claims = [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]
    await both.create("Pod", pod("p", spec={"resourceClaims": claims}))
    await both.create("Pod", pod("deleted", spec={"resourceClaims": claims, "nodeName": "$NS-a"}))
    await both.delete("Pod", "deleted")
    template = {"metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}}, "spec": CLAIM_SPEC}
    await both.create("ResourceClaimTemplate", {"metadata": {"name": "gpu"}, "spec": template})
    await allocate(both, "p-*")
    await both.run_pods()
    await both.exit_pod(0)


@scenario
async def resource_claim_shared_by_pods(both: Lockstep) -> None:
    await both.create("ResourceClaim", {"metadata": {"name": "shared"}, "spec": CLAIM_SPEC})
    await allocate(both, "shared")
    for name in ("a", "b"):
        await both.create("Pod", pod(name, spec={"resourceClaims": [{"name": "gpu", "resourceClaimName": "shared"}]}))
        await both.run_pods()
    for name in ("a", "b"):
        await both.delete("Pod", name)
        await both.run_pods()
    await allocate(both, "shared")
    await both.delete("ResourceClaim", "shared")


@scenario
async def resource_claim_quota(both: Lockstep) -> None:
    hard = {"gpu.deviceclass.resource.k8s.io/devices": "100"}
    await both.create("ResourceQuota", {"metadata": {"name": "devices"}, "spec": {"hard": hard}})
    alternatives = [{"name": f"count-{count}", "deviceClassName": "gpu", "count": count} for count in (2, 3)]
    requests = [
        {"name": "some", "firstAvailable": alternatives},
        {"name": "all", "exactly": {"deviceClassName": "gpu", "allocationMode": "All"}},
    ]
    await both.create("ResourceClaim", {"metadata": {"name": "c"}, "spec": {"devices": {"requests": requests}}})
    await both.delete("ResourceClaim", "c")
