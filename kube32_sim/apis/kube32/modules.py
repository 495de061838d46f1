"""Find the Wasm module of a pod as kube32's kubelet does, and check whether a board could load it.

The facts are from kube32's `images/` directory, `docs/architecture/wasm-runtime.md` and `python/src/kube32/wasm.py`.
"""

import re
from collections.abc import Collection, Mapping
from difflib import get_close_matches
from math import ceil
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_BASE64, WASM_SHA256, is_sha256
from kube32_sim.apis.kube32.memory import read_linear_memory
from kube32_sim.apis.kube32.wasm import WasmError, read_interface

_HOST_FUNCTIONS = """
    esp32_adc_read esp32_chip_temp_read esp32_delay_ms esp32_get_time_us esp32_gpio_read esp32_gpio_set_mode
    esp32_gpio_write esp32_i2c_read esp32_i2c_write esp32_rmt_receive esp32_rmt_send esp32_uart_read esp32_uart_write
    k32_add_f32 k32_add_f32_i8 k32_argmax_f32 k32_attention_f32_i8 k32_attention_full_f32_i8 k32_audio_play
    k32_blob_close k32_blob_mapped k32_blob_open k32_blob_read k32_blob_size k32_camera_capture_jpeg
    k32_camera_capture_tensor k32_camera_info k32_camera_preview k32_conv3x3_i8 k32_display_bar k32_display_blit
    k32_display_blit_pal k32_display_info k32_display_rect k32_display_text k32_env_get k32_event_emit k32_fft_q15
    k32_fs_close k32_fs_list k32_fs_open k32_fs_read k32_fs_remove k32_fs_size k32_fs_write k32_http_call
    k32_http_status k32_interact_ir_send_nec k32_interact_led_set k32_interact_read k32_key_read k32_led_set k32_log
    k32_matmul_i4 k32_matmul_i8 k32_matvec_f32_i8 k32_matvec_i4 k32_matvec_i8 k32_mem_stats k32_mic_read k32_need
    k32_publish k32_qr_scan k32_quantize_i8 k32_quantize_i8_static k32_random k32_raster_columns k32_raster_spans
    k32_resp_asset k32_resp_begin k32_resp_end k32_resp_header k32_resp_write k32_rmsnorm_f32 k32_rope_f32
    k32_softmax_f32 k32_swiglu_f32 k32_time_ms k32_tone k32_touch_read k32_unix_time_ms k32_vecmat_f32_i8
    kube32_channel_close kube32_channel_open kube32_channel_recv kube32_channel_send
"""
HOST_FUNCTIONS = frozenset(f"env.{name}" for name in _HOST_FUNCTIONS.split())
UNRELEASED_FUNCTIONS = (
    *("k32_display_blit", "k32_display_blit_pal", "k32_display_info", "k32_led_set", "k32_need"),
    *("k32_raster_columns", "k32_raster_spans", "k32_touch_read", "k32_camera_capture_tensor", "k32_qr_scan"),
)
"""The host functions that kube32's changelog lists as added after 0.1.0."""
ENTRY_POINTS = ("_start", "app_main", "main")
HANDLER = "k32_handle"  # It answers requests, and probes too.
CALLBACKS = (HANDLER, "k32_init", "k32_tick", "k32_event")
MAX_CARD_IMAGE_BYTES = 256 << 10
MAX_CARD_IMAGE_BYTES_WITH_PSRAM = 2 << 20

_NEEDS_PSRAM = "the module has an entry point, which runs only on a board with PSRAM"
# The images that a scheduler looks up in a node's list of modules. The groups are the name and the digest.
EMBEDDED_REFERENCE = re.compile(r"(?:wasm://)?embedded/([^:@]+)[^@]*(?:@(.*))?", re.DOTALL)
_BLOB_REFERENCE = re.compile(r"(?:wasm://)?blob/[\w.-]+", re.ASCII)
_CARD_REFERENCE = re.compile(r"(?:wasm://)?sd/([\w-][\w.-]{0,47})(?::([\w-][\w.-]{0,23}))?", re.ASCII)


class ModuleSource(NamedTuple):
    """Where a board looks for a module. `name` is a path on the card, a digest, or an embedded module's name."""

    kind: Literal["card", "embedded", "inline", "missing"]
    name: str


def find_module_source(pod: JsonObject, embedded: Collection[str], *, prefers_inline: bool = False) -> ModuleSource:
    """Return the source of the first container's module. `pod` can also be a pod template.

    `embedded` has the names of the firmware's own modules. `prefers_inline` holds if its boards have module stores.
    """
    return find_image_source(get_image(pod), get_annotations(pod), embedded, prefers_inline=prefers_inline)


def find_image_source(
    image: str, annotations: Mapping[str, str], embedded: Collection[str], *, prefers_inline: bool = False
) -> ModuleSource:
    """Return the source of a container's module, given its image and its pod's annotations."""
    if match := _CARD_REFERENCE.fullmatch(image):
        stem = "-".join(filter(None, match.groups()))
        return ModuleSource("card", f"images/{stem}.wasm")
    # Whatever its scheme and registry, a reference matches an embedded module by its last path component.
    name = re.split("[:@]", image.rpartition("/")[2], maxsplit=1)[0]
    if name in embedded and not (prefers_inline and image.startswith(("wasm://inline/", "inline/"))):
        return ModuleSource("embedded", name)
    digest = annotations.get(WASM_SHA256, "")
    return ModuleSource("inline", digest) if is_sha256(digest) else ModuleSource("missing", name)


def list_node_modules(node: JsonObject) -> dict[str, str | None] | None:
    """Return the digest, if any, of each embedded module in a Node's `status.images`, or None without that list."""
    images = get_nested(node, "status.images")
    if images is None:
        return None
    names = (name for image in images for name in image.get("names") or ())
    return {match[1]: find_pinned_digest(name) for name in names if (match := EMBEDDED_REFERENCE.fullmatch(name))}


def find_pinned_digest(image: str) -> str | None:
    """Return the SHA-256 that a reference to an embedded module demands, if any."""
    match = EMBEDDED_REFERENCE.fullmatch(image)
    return match[2].removeprefix("sha256:") if match and match[2] else None


def is_stored_on_board(image: str, *, has_blobs: bool) -> bool:
    """Return whether an image names a file on a board's card or in its blob store, of which a Node tells nothing."""
    return bool(_CARD_REFERENCE.fullmatch(image) or (has_blobs and _BLOB_REFERENCE.fullmatch(image)))


def get_image(pod: JsonObject) -> str:
    """Return the image of the only container that a board runs."""
    return str(pod["spec"]["containers"][0].get("image", ""))


def explain_missing_module(image: str, source: ModuleSource, embedded: Collection[str] = ()) -> str:
    """Return the message for an image whose source has no module. It may suggest one of the `embedded` modules."""
    if source.kind == "card":
        reason = f"{source.name} is not on the node's card; upload it with kube32's push command"
    elif source.kind == "inline":
        reason = f"{WASM_SHA256} names no stored module; set {WASM_BASE64}"
    elif not image.startswith(("wasm://", "embedded/")):
        reason = f"boards cannot pull from a registry; use a wasm:// image or the annotation {WASM_BASE64}"
    elif similar := get_close_matches(source.name[:80], embedded, n=1):
        reason = f"the firmware has no module of that name; did you mean wasm://embedded/{similar[0]}?"
    else:
        reason = f"the firmware has no module of that name; use wasm://embedded/echo or the annotation {WASM_BASE64}"
    return f"image {image}: not found, because {reason}"


def find_card_error(
    image: str, source: ModuleSource, file: JsonObject | None, *, has_card: bool, has_psram: bool
) -> str:
    """Return why a board cannot read a module from its card, or "". `file` is the Blob that describes the file."""
    if not has_card:
        return f"image {image}: the node has no microSD card; select a board that has one, such as a cardputer"
    if file is None:
        return explain_missing_module(image, source)
    size = file["status"].get("size", 0)
    limit = MAX_CARD_IMAGE_BYTES_WITH_PSRAM if has_psram else MAX_CARD_IMAGE_BYTES
    return f"image {image}: the file has {size} bytes, but this board loads at most {limit}" if size > limit else ""


def find_load_error(module: bytes, *, has_psram: bool) -> str:
    """Return why a board cannot start a module, or "" if its header, imports and exports are acceptable."""
    try:
        interface = read_interface(module)
    except WasmError as error:
        return str(error)
    for name in interface.imports:
        if name not in HOST_FUNCTIONS:
            return f"the module imports {name!r}, which boards do not provide"
    exports = set(interface.exports)
    if exports.isdisjoint(ENTRY_POINTS + CALLBACKS):
        return f"the module exports none of {', '.join(ENTRY_POINTS + CALLBACKS)}"
    if "k32_alloc" not in exports and not exports.isdisjoint((HANDLER, "k32_event")):
        return "the module must export k32_alloc to receive requests or events"
    if not has_psram and not exports.isdisjoint(ENTRY_POINTS):
        return _NEEDS_PSRAM
    return ""


def find_embedded_error(pod: JsonObject, *, least_memory: int, has_entry_point: bool, has_psram: bool) -> str:
    """Return why a board cannot start a pod's embedded module, or ""."""
    memory = max(read_linear_memory(pod["spec"]["containers"]))
    if memory < least_memory:
        kibibytes = ceil(least_memory / 1024)
        return f"the module does not fit in {memory} bytes; give the container at least {kibibytes}Ki of memory"
    return _NEEDS_PSRAM if has_entry_point and not has_psram else ""
