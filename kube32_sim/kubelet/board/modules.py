"""Load a pod's Wasm module as a board does, to find the errors that `--strict` reports. No module is executed.

A preview cannot load the modules of a real board, and judges them by the evidence that it has.
"""

from base64 import b64decode

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import modules, node_files
from kube32_sim.apis.kube32.wasm import read_interface
from kube32_sim.client import BLOBS, Client, find_object
from kube32_sim.kubelet.chip import Chip
from kube32_sim.kubelet.interface import StartProblems
from kube32_sim.kubelet.state.rejection import IMAGE_ERROR, Rejection
from kube32_sim.options import Firmware, KubeletRules
from kube32_sim.options.embedded_modules import EmbeddedModule


async def load_module(client: Client, pod: JsonObject, node: str, chip: Chip, firmware: Firmware) -> StartProblems:
    """Read and check the module of a pod's first container.

    A module that cannot be read fails the pod. One that cannot be started is left to the pod's restart policy.
    """
    image = modules.get_image(pod)
    embedded = firmware.modules
    source = modules.find_module_source(pod, embedded, prefers_inline=firmware.board.has_module_stores)
    if source.kind == "embedded":
        facts = embedded[source.name]
        return _check_digest(image, facts.digest) or _start_embedded(pod, facts, chip)
    blob_names: list[str] = []
    if source.kind == "inline":
        blob_names = [source.name]
    elif source.kind == "card":
        file = await find_object(client, BLOBS, "", node_files.format_file_name(node, source.name))
        if error := modules.find_card_error(image, source, file, has_card=bool(chip.sd), has_psram=bool(chip.psram)):
            return _fail_pull(error)
        assert file is not None
        blob_names = node_files.list_part_names(node, file["status"])
    parts = [await find_object(client, BLOBS, "", name) for name in blob_names]
    if source.kind == "missing" or None in parts:
        return _fail_pull(modules.explain_missing_module(image, source, embedded))
    module = b"".join(b64decode(part.get("data", "")) for part in parts if part is not None)
    error = modules.find_load_error(module, has_psram=bool(chip.psram))
    return StartProblems(
        start_error=error,
        lacks_handler=not error and modules.HANDLER not in read_interface(module).exports,
        card_module_size=len(module) if source.kind == "card" else 0,
    )


def judge_real_module(pod: JsonObject, node: JsonObject, chip: Chip, rules: KubeletRules) -> StartProblems | None:
    """Return what a real board would do with a pod's module, or None if nothing shows that.

    The board may run its owner's build of the firmware, which can have other modules than the release.
    """
    image = modules.get_image(pod)
    if modules.is_stored_on_board(image, has_blobs=rules.firmware.board.has_module_stores):
        return StartProblems()  # The preview warns that it cannot see the file.
    released = rules.firmware.modules
    listed = modules.list_node_modules(node)
    digests = dict.fromkeys(released) if listed is None else listed
    source = modules.find_module_source(pod, digests, prefers_inline=rules.firmware.board.has_module_stores)
    if source.kind == "inline":
        return None
    if source.kind == "embedded":
        facts = released.get(source.name)
        if failure := _check_digest(image, digests[source.name]):
            return failure
        if facts is None or digests[source.name] not in (None, facts.digest):
            return StartProblems()
        problems = _start_embedded(pod, facts, chip)
        return problems if rules.loads_modules else problems._replace(lacks_handler=False)
    names_embedded_module = modules.EMBEDDED_REFERENCE.fullmatch(image) is not None
    if names_embedded_module and listed is not None:
        return _fail_pull(f"image {image}: not found, because the node's status.images lacks that module")
    if image in (rules.running_images or ()):
        return StartProblems()
    return None if names_embedded_module else _fail_pull(modules.explain_missing_module(image, source, digests))


def lists_own_module(pod: JsonObject, node: JsonObject, firmware: Firmware) -> bool:
    """Return whether a Node lists a pod's module, and that is not the release's. An imported Node can."""
    listed = modules.list_node_modules(node) or {}
    source = modules.find_module_source(pod, listed, prefers_inline=firmware.board.has_module_stores)
    if source.kind != "embedded":
        return False
    released = firmware.modules.get(source.name)
    return released is None or listed[source.name] not in (None, released.digest)


def _check_digest(image: str, digest: str | None) -> StartProblems | None:
    if digest is None or modules.find_pinned_digest(image) in (None, digest):
        return None
    return _fail_pull(f"image {image}: not found, because the board's module of that name has the digest {digest}")


def _start_embedded(pod: JsonObject, facts: EmbeddedModule, chip: Chip) -> StartProblems:
    error = modules.find_embedded_error(
        pod, least_memory=facts.least_memory, has_entry_point=facts.has_entry_point, has_psram=bool(chip.psram)
    )
    return StartProblems(start_error=error, lacks_handler=not facts.has_handler)


def _fail_pull(message: str) -> StartProblems:
    return StartProblems(pod_error=Rejection(IMAGE_ERROR, message))
