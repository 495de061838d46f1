"""Check that a kubelet script takes part in a FirmwareRollout."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from hashlib import sha256, shake_128
from itertools import dropwhile
from urllib.parse import parse_qsl, urlsplit

from kube32_sim.apimachinery.group_resources import BLOBS, FIRMWARE_ROLLOUTS, LEASES, NODES
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apis import kube32
from kube32_sim.apiserver.endpoints.kube32 import MAX_RANGE_BYTES, Kube32Handler
from kube32_sim.features.history.request_log import ClientRequest
from kube32_sim.features.why.firmware import HANDSHAKE, describe_missing_step
from kube32_sim.storage.objects import StoredObject
from kube32_sim.testing.kubelet_checks.bench import WRITE_METHODS, Bench, CheckError, CheckSkippedError
from kube32_sim.testing.kubelet_checks.evidence import explain_rejected_write

IMAGE_BYTES = MAX_RANGE_BYTES + 1000  # More than one range, and the last one is short for any usual length.
IMAGE_MAGIC = b"\xe9"
TRIAL_SECONDS = 30  # how long kube32's kubelet runs a new image before it confirms that


async def check_firmware(bench: Bench) -> None:
    """Refuse an image whose download is damaged, and then download and confirm a good one."""
    # The script may report its firmware only after it is Ready, and after a renewal. So see one whole round.
    for _ in range(2):
        if not _get_annotation(bench, kube32.FIRMWARE_SHA256):
            await bench.wait_for_main_loop()
    if not _get_annotation(bench, kube32.FIRMWARE_SHA256):
        raise CheckSkippedError(f"node {bench.name} has no annotation {kube32.FIRMWARE_SHA256}")
    reported: set[str | None] = set()

    async def record_running_image(node: StoredObject) -> None:
        reported.add(get_annotations(node.get_object()).get(kube32.FIRMWARE_SHA256))

    # A poll could miss a report that the script soon replaces.
    bench.cluster.registry.add_post_write_hook(NODES, record_running_image)
    intact = _build_image(bench, "damaged")
    served = intact[:-1] + bytes([intact[-1] ^ 1])
    damaged = await _roll_out(bench, intact, served=served)
    # A script may report the digest that it was assigned, or that of the bytes that it has booted.
    damaged_digests = {damaged, sha256(served).hexdigest()}

    def is_installed() -> bool:
        return not reported.isdisjoint(damaged_digests)

    await _wait_for_verdict(bench, damaged, is_installed)
    if not is_installed():
        await bench.api.delete("firmwarerollout/check")
        good = _build_image(bench, "good")
        await _expect_update(bench, await _roll_out(bench, good, served=good), is_installed)
    if is_installed():
        _require_whole_download(bench, damaged, "reported that it runs")
        bench.expected = "the node never reports a damaged image as running"
        raise CheckError(
            f"node {bench.name} reported image {damaged[:12]} as running, although each download of it was damaged",
            f"compare the SHA-256 of the downloaded bytes with the digest, and set {kube32.FIRMWARE_FAILED} if it "
            "differs",
        )


def _build_image(bench: Bench, version: str) -> bytes:
    """Return an image that begins and ends as ESP-IDF's do, with a magic byte and the SHA-256 of all before it."""
    header = IMAGE_MAGIC + f"kube32-version:{version}\0".encode()
    # A kubelet that keeps its firmware may still run the image of an earlier check, and would not download that again.
    seed = header + str(_get_annotation(bench, kube32.FIRMWARE_SHA256)).encode()
    # Like a real image, this is not text, and no two ranges are alike.
    content = header + shake_128(seed).digest(IMAGE_BYTES - len(header) - sha256().digest_size)
    return content + sha256(content).digest()


async def _roll_out(bench: Bench, image: bytes, *, served: bytes) -> str:
    """Create a rollout of an image whose downloads deliver `served`, and return the image's digest."""
    digest = sha256(image).hexdigest()
    registry = bench.cluster.registry
    await Kube32Handler(registry).stage_firmware(served)
    # An upload verifies its digest, so put that of the intact image in its place afterwards.
    status = bench.find(BLOBS, kube32.FIRMWARE_BLOB)["status"] | {"sha256": digest}
    await registry.blobs.write(kube32.FIRMWARE_BLOB, **status)
    rollout = {"kind": "FirmwareRollout", "metadata": {"name": "check"}, "spec": {"sha256": digest}}
    await bench.api.create({"apiVersion": kube32.API_VERSION, **rollout})
    return digest


async def _wait_for_verdict(bench: Bench, digest: str, is_installed: Callable[[], bool]) -> None:
    """Wait until the script has downloaded a damaged image, and has had time to report what it did with it."""

    def has_decided() -> bool:
        return is_installed() or _has_rollout_ended(bench)

    await _expect_download(bench, digest, has_decided)
    start = bench.requests.count

    def keeps_trying() -> bool:
        # A script that has accepted the image may download it again until its next heartbeat reports that. The
        # heartbeat follows a renewal of the Lease, so only a download after one shows that it has refused the image.
        since_renewal = dropwhile(lambda request: not _is_renewal(request), bench.requests.list_requests(start))
        return bool(_list_ranges(since_renewal, digest))

    await bench.poll(lambda: has_decided() or keeps_trying(), min(bench.timeout, bench.lease_seconds))


async def _expect_update(bench: Bench, digest: str, is_futile: Callable[[], bool]) -> None:
    """Expect the script to download, run and confirm a good image. Give up without an error once `is_futile`."""

    def is_over() -> bool:
        return is_futile() or _has_rollout_ended(bench)

    def is_running() -> bool:
        return is_over() or _get_annotation(bench, kube32.FIRMWARE_SHA256) == digest

    await _expect_download(bench, digest, is_running)
    has_booted = await bench.expect("the node runs the good image", is_running)
    if bench.script and bench.exit_code is not None:
        # A process cannot reboot itself. kube32's host simulator exits instead, and boots the image when it starts.
        await bench.start_script()
        has_booted = await bench.expect("after its exit and a new start, the node runs the good image", is_running)
    if has_booted:
        is_on_trial = _get_annotation(bench, kube32.FIRMWARE_STATE) == "Verifying"
        await bench.expect("the rollout is Complete", is_over, bench.timeout + (TRIAL_SECONDS if is_on_trial else 0))
    if is_futile():
        return
    status = bench.find(FIRMWARE_ROLLOUTS).get("status", {})
    if status.get("phase") == "Failed":
        progress = _describe_download(bench, digest)
        raise CheckError(f"{status['message']}; the image was intact, and the node gave up {progress}", HANDSHAKE)
    _require_whole_download(bench, digest, "reported that it runs")
    if status.get("phase") != "Complete":
        raise _explain_wait(bench, digest)


async def _expect_download(bench: Bench, digest: str, is_over: Callable[[], bool]) -> None:
    """Wait for all of an image to be fetched, unless `is_over` first. Each range has a step's time, however small."""
    downloaded = 0

    def has_progressed() -> bool:
        return is_over() or _count_downloaded_bytes(bench, digest) > downloaded

    while downloaded < IMAGE_BYTES and not is_over():
        await bench.expect(f"the node downloads more of image {digest[:12]}", has_progressed)
        if not has_progressed():  # The wait also ends if the script exits, which it may do after the last range.
            if downloaded:
                _require_whole_download(bench, digest, "stopped fetching")
            raise _explain_wait(bench, digest)
        downloaded = _count_downloaded_bytes(bench, digest)


def _require_whole_download(bench: Bench, digest: str, action: str) -> None:
    if _count_downloaded_bytes(bench, digest) < IMAGE_BYTES:
        bench.expected = "the node downloads the whole image"
        raise CheckError(
            f"node {bench.name} {action} image {digest[:12]} {_describe_download(bench, digest)}",
            "GET /apis/kube32.io/v1/firmware/image?sha256=DIGEST&offset=N&length=N until you have it all; a response "
            f"has at most {MAX_RANGE_BYTES} bytes",
        )


def _describe_download(bench: Bench, digest: str) -> str:
    return f"after downloading {_count_downloaded_bytes(bench, digest)} of its {IMAGE_BYTES} bytes"


def _explain_wait(bench: Bench, digest: str) -> CheckError:
    step = describe_missing_step(bench.node, digest) or "keep its annotations"
    seen = f"the rollout still waits for node {bench.name} to {step}"
    return explain_rejected_write(bench, NODES) or CheckError(seen, HANDSHAKE)


def _get_annotation(bench: Bench, name: str) -> object:
    return (get_nested(bench.node, "metadata.annotations") or {}).get(name)


def _has_rollout_ended(bench: Bench) -> bool:
    return get_nested(bench.find(FIRMWARE_ROLLOUTS), "status.phase") in ("Complete", "Failed")


def _is_renewal(request: ClientRequest) -> bool:
    return (request.group, request.resource) == LEASES and request.verb in WRITE_METHODS


def _list_ranges(requests: Iterable[ClientRequest], digest: str) -> list[tuple[int, int]]:
    """Return the start and end of each part of an image that the requests have fetched."""
    ranges = []
    for request in requests:
        if (request.verb, request.resource, request.name, request.code) == ("get", "firmware", "image", 200):
            query = dict(reversed(parse_qsl(urlsplit(request.uri).query)))  # The server reads a name's first value.
            start, length = int(query["offset"]), min(int(query.get("length", MAX_RANGE_BYTES)), MAX_RANGE_BYTES)
            if query["sha256"].lower() == digest:
                ranges.append((start, min(start + length, IMAGE_BYTES)))
    return ranges


def _count_downloaded_bytes(bench: Bench, digest: str) -> int:
    """Return how many different bytes of an image the script has been sent."""
    count = covered_until = 0
    for start, end in sorted(_list_ranges(bench.requests.list_requests(), digest)):
        count += max(0, end - max(start, covered_until))
        covered_until = max(covered_until, end)
    return count
