"""The PersistentVolumeClaims that a board keeps on its own flash or microSD card.

Follows `src/models/volume.cpp` of kube32 0.2.0. A pod has at most one such volume, and no PersistentVolume exists.
"""

from kube32_sim.apimachinery.types import JsonObject

STORAGE_MEDIUM = "kube32.io/storage-medium"  # on a Node: `FLASH` or `CARD`
STORAGE_CAPACITY = "kube32.io/storage-capacity"  # on a Node: the size of that storage
STORAGE_FREE = "kube32.io/storage-free"  # on a Node: what no file takes. An empty claim takes nothing.
FLASH = "flash"
CARD = "sd"
DEFAULT_CLASS = "kube32-local"
CARD_CLASS = "kube32-sd"  # the storage class of a claim that must be on a card

# The scheduler copies these facts about a claim to its pods, because a board's kubelet cannot read claims.
VOLUME_UID = "kube32.io/volume-uid"
VOLUME_MEDIUM = "kube32.io/volume-medium"  # also on the claim
VOLUME_ACCESS = "kube32.io/volume-access"
VOLUME_CAPACITY = "kube32.io/volume-capacity"


def find_mounted_claim(spec: JsonObject) -> str | None:
    """Return the name of the claim that a pod spec mounts. A claim without a mount only names a local directory."""
    for volume in spec.get("volumes") or ():
        if source := volume.get("persistentVolumeClaim"):
            mounts = (mount for container in spec["containers"] for mount in container.get("volumeMounts") or ())
            if any(mount.get("name") == volume.get("name") for mount in mounts):
                return str(source.get("claimName") or "")
    return None
