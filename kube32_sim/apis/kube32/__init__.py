"""kube32's own API group, `kube32.io`: Devices, Checkpoints, firmware and inline images."""

GROUP = "kube32.io"
VERSION = "v1"
API_VERSION = f"{GROUP}/{VERSION}"
PREFIX = "io.kube32.v1"

WASM_BASE64 = "kube32.io/wasm-base64"
WASM_SHA256 = "kube32.io/wasm-sha256"
WASM_SIZE = "kube32.io/wasm-size"
WASM_STACK = "kube32.io/wasm-stack"
RESTORE_FROM = "kube32.io/restore-from"  # names the Checkpoint of a pod that is being moved
I2C_LABEL_PREFIX = "i2c.kube32.io/"
EVENT_TOPICS = "kube32.io/event-topics"
I2C_DEVICES = "kube32.io/i2c-devices"

FIRMWARE_TARGET = "kube32.io/firmware"
FIRMWARE_SHA256 = "kube32.io/firmware-sha256"
FIRMWARE_VERSION = "kube32.io/firmware-version"
FIRMWARE_SLOT = "kube32.io/firmware-slot"
FIRMWARE_SLOT_BYTES = "kube32.io/firmware-slot-bytes"
FIRMWARE_CHIP = "kube32.io/firmware-chip"
FIRMWARE_STATE = "kube32.io/firmware-state"
FIRMWARE_FAILED = "kube32.io/firmware-failed"
FIRMWARE_CONDITION = "FirmwareUpdate"
FIRMWARE_BLOB = "firmware"  # the Blob whose status describes the uploaded image


def is_sha256(text: str) -> bool:
    """Return whether `text` is a SHA-256 digest in lowercase hex."""
    return len(text) == 64 and not text.strip("0123456789abcdef")
