"""Check that a kubelet script takes part in a FirmwareRollout."""

from __future__ import annotations

from urllib.parse import parse_qsl, urlsplit

from kube32_sim.apimachinery.group_resources import FIRMWARE_ROLLOUTS, NODES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apis import kube32
from kube32_sim.apiserver.endpoints.kube32 import MAX_RANGE_BYTES, Kube32Handler
from kube32_sim.features.why.firmware import HANDSHAKE, describe_missing_step
from kube32_sim.testing.kubelet_checks.bench import Bench, CheckError, CheckSkippedError
from kube32_sim.testing.kubelet_checks.evidence import explain_rejected_write

# Larger than a range of kube32's kubelet, and not text, as a real image is not.
IMAGE = b"kube32-version:check\0".ljust(40_000, b"\xe9")
TRIAL_SECONDS = 30  # how long kube32's kubelet runs a new image before it confirms that


async def check_firmware(bench: Bench) -> None:
    """Download and confirm the image that a FirmwareRollout assigns to the node."""

    def get_annotation(name: str) -> object:
        return (get_nested(bench.node, "metadata.annotations") or {}).get(name)

    def get_phase() -> object:
        return get_nested(bench.find(FIRMWARE_ROLLOUTS), "status.phase")

    # The script may report its firmware only after it is Ready, and after a renewal. So see one whole round.
    for _ in range(2):
        if not get_annotation(kube32.FIRMWARE_SHA256):
            await bench.wait_for_main_loop()
    if not get_annotation(kube32.FIRMWARE_SHA256):
        raise CheckSkippedError(f"node {bench.name} has no annotation {kube32.FIRMWARE_SHA256}")
    digest = await Kube32Handler(bench.cluster.registry).stage_firmware(IMAGE)
    rollout = {"kind": "FirmwareRollout", "metadata": {"name": "check"}, "spec": {"sha256": digest}}
    await bench.api.create({"apiVersion": kube32.API_VERSION, **rollout})

    def has_ended() -> bool:
        return get_phase() in ("Complete", "Failed")

    if await bench.expect(
        "the node runs the image", lambda: has_ended() or get_annotation(kube32.FIRMWARE_SHA256) == digest
    ):
        is_on_trial = get_annotation(kube32.FIRMWARE_STATE) == "Verifying"
        await bench.expect("the rollout is Complete", has_ended, bench.timeout + (TRIAL_SECONDS if is_on_trial else 0))
    if get_phase() == "Failed":
        raise CheckError(get_nested(bench.find(FIRMWARE_ROLLOUTS), "status.message"), HANDSHAKE)
    if get_phase() != "Complete":
        step = describe_missing_step(bench.node, digest) or "keep its annotations"
        seen = f"the rollout still waits for node {bench.name} to {step}"
        raise explain_rejected_write(bench, NODES) or CheckError(seen, HANDSHAKE)
    if (downloaded := _count_downloaded_bytes(bench)) < len(IMAGE):
        bench.expected = "the node downloads the whole image"
        raise CheckError(
            f"node {bench.name} confirmed the image after downloading {downloaded} of its {len(IMAGE)} bytes",
            "GET /apis/kube32.io/v1/firmware/image?sha256=DIGEST&offset=N&length=N until you have it all",
        )


def _count_downloaded_bytes(bench: Bench) -> int:
    """Return how much of the image the script has been sent, from its start to the first gap."""
    ranges = []
    for request in bench.requests.list_requests():
        if (request.verb, request.resource, request.name, request.code) == ("get", "firmware", "image", 200):
            query = dict(reversed(parse_qsl(urlsplit(request.uri).query)))  # The server reads a name's first value.
            ranges.append((int(query["offset"]), int(query.get("length", MAX_RANGE_BYTES))))
    end = 0
    for offset, length in sorted(ranges):
        if offset <= end:
            end = max(end, offset + length)
    return min(end, len(IMAGE))
