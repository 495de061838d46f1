"""Load a pod's Wasm module as a board does, to find the errors that `--strict` reports. No module is executed."""

from base64 import b64decode

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import modules, node_files
from kube32_sim.apis.kube32.wasm import read_interface
from kube32_sim.client import BLOBS, Client, find_object
from kube32_sim.kubelet.chip import Chip
from kube32_sim.kubelet.interface import StartProblems
from kube32_sim.kubelet.state.rejection import IMAGE_ERROR, Rejection
from kube32_sim.options.embedded_modules import EmbeddedModules


async def load_module(
    client: Client, pod: JsonObject, node: str, chip: Chip, embedded: EmbeddedModules
) -> StartProblems:
    """Read and check the module of a pod's first container.

    A module that cannot be read fails the pod. One that cannot be started is left to the pod's restart policy.
    """
    image = modules.get_image(pod)
    source = modules.find_module_source(pod, embedded)
    if source.kind == "embedded":
        facts = embedded[source.name]
        error = modules.find_embedded_error(
            pod, least_memory=facts.least_memory, has_entry_point=facts.has_entry_point, has_psram=bool(chip.psram)
        )
        return StartProblems(start_error=error, lacks_handler=not facts.has_handler)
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


def _fail_pull(message: str) -> StartProblems:
    return StartProblems(pod_error=Rejection(IMAGE_ERROR, message))
