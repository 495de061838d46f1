"""Scenarios for the controllers that approve and sign CertificateSigningRequests."""

from kube32_sim.apis.certificates import KUBELET_CLIENT_SIGNER, KUBELET_SERVING_SIGNER
from tests.conformance.controllers.lockstep import Lockstep, scenario
from tests.support.certificates import signing_request

CSR = "CertificateSigningRequest"
NODE = "CN=system:node:a,O=system:nodes"
REQUESTER_FIELDS = [".spec.username", ".spec.uid", ".spec.groups"]  # The clusters have different administrators.


async def request_and_approve(both: Lockstep, name: str, subject: str, **spec) -> None:
    both.ignored = [*REQUESTER_FIELDS, ".spec.request"]  # The key differs from the recorded one.
    await both.create(CSR, signing_request(f"$NS-{name}", subject, **spec))
    await both.approve(f"$NS-{name}")


@scenario
async def client_certificates(both: Lockstep) -> None:
    await request_and_approve(both, "year", "CN=jane,O=developers")
    usages = ["client auth", "digital signature", "key encipherment"]
    await request_and_approve(both, "hour", "CN=jane", dns_name="jane.example", usages=usages, expirationSeconds=3600)
    await request_and_approve(both, "day", "CN=jane", expirationSeconds=86400)
    await request_and_approve(
        both, "shift", "CN=jane", usages=["client auth", "key encipherment"], expirationSeconds=28800
    )
    await request_and_approve(both, "server", "CN=jane", usages=["server auth"])
    await request_and_approve(both, "unusable", "CN=jane", usages=["digital signature"])
    await request_and_approve(both, "foreign", "CN=jane", signerName="example.com/ca")


@scenario
async def kubelet_certificates(both: Lockstep) -> None:
    serving = {"signerName": KUBELET_SERVING_SIGNER, "usages": ["digital signature", "server auth"]}
    client = {"signerName": KUBELET_CLIENT_SIGNER, "usages": ["digital signature", "client auth"]}
    await request_and_approve(both, "serving", NODE, dns_name="a.example", **serving)
    await request_and_approve(both, "nameless", NODE, **serving)
    await request_and_approve(both, "outsider", f"{NODE},O=other", dns_name="a.example", **serving)
    await request_and_approve(both, "misnamed", "CN=a,O=system:nodes", dns_name="a.example", **serving)
    await request_and_approve(both, "purpose", NODE, dns_name="a.example", **serving | {"usages": client["usages"]})
    await request_and_approve(both, "reversed", NODE, **client | {"usages": serving["usages"]})
    await request_and_approve(both, "user", "CN=jane", **client)
    await request_and_approve(both, "jane", "CN=jane,O=system:nodes", **client)
    await request_and_approve(both, "named", NODE, dns_name="a.example", **client)
    await request_and_approve(both, "usages", NODE, signerName=KUBELET_CLIENT_SIGNER)
    await both.create(CSR, signing_request("$NS-automatic", NODE, **client))
