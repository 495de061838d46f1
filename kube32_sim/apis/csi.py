"""Identify CSI volumes and drivers, including those that replace in-tree volume plugins."""

from collections.abc import Callable, Collection
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import LOCAL_PROVISIONER

SIMULATED_DRIVER = "csi.sim.kube32.io"
NO_PROVISIONER = "kubernetes.io/no-provisioner"
UNIQUE_NAME_PREFIX = "kubernetes.io/csi/"

_MIGRATED_PROVISIONERS = {
    "kubernetes.io/aws-ebs": "ebs.csi.aws.com",
    "kubernetes.io/azure-disk": "disk.csi.azure.com",
    "kubernetes.io/azure-file": "file.csi.azure.com",
    "kubernetes.io/cinder": "cinder.csi.openstack.org",
    "kubernetes.io/gce-pd": "pd.csi.storage.gke.io",
    "kubernetes.io/portworx-volume": "pxd.portworx.com",
    "kubernetes.io/vsphere-volume": "csi.vsphere.vmware.com",
}
MIGRATED_SOURCES = {
    "awsElasticBlockStore": ("kubernetes.io/aws-ebs", "volumeID"),
    "azureDisk": ("kubernetes.io/azure-disk", "diskURI"),
    "cinder": ("kubernetes.io/cinder", "volumeID"),
    "gcePersistentDisk": ("kubernetes.io/gce-pd", "pdName"),
}
"""The in-tree disks that a CSI driver attaches, each with its plugin and the field that identifies the disk."""
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"


class CSIVolume(NamedTuple):
    """A volume as its driver knows it. Several PersistentVolumes can refer to the same one."""

    driver: str
    handle: str

    @property
    def unique_name(self) -> str:
        """The volume's name in a Node's `status.volumesAttached` and `status.volumesInUse`."""
        return f"{UNIQUE_NAME_PREFIX}{self.driver}^{self.handle}"


def find_csi_volume(source: JsonObject) -> CSIVolume | None:
    """Return the CSI volume of a PersistentVolume's spec or of a pod's inline disk, or None for other sources."""
    csi = source.get("csi") or {}
    if csi.get("volumeHandle"):  # A pod's inline `csi` volume has no handle, and is never attached.
        return CSIVolume(csi["driver"], csi["volumeHandle"])
    for field, (plugin, id_field) in MIGRATED_SOURCES.items():
        if disk := source.get(field):
            return CSIVolume(get_driver_name(plugin), disk.get(id_field, ""))
    return None


def get_driver_name(provisioner: str) -> str:
    """Return the CSI driver that replaces an in-tree provisioner. Any other name is returned unchanged."""
    return _MIGRATED_PROVISIONERS.get(provisioner, provisioner)


def requires_attachment(driver: JsonObject | None) -> bool:
    """Return whether a driver's volumes must be attached, given its CSIDriver object if it has one."""
    return driver is None or bool(driver["spec"].get("attachRequired", True))


def get_csi_driver_name(provisioner: str) -> str:
    """Return a valid CSI driver name for a provisioner, whose name may contain a slash or an underscore."""
    return provisioner.replace("/", ".").replace("_", "-")


def is_simulated(provisioner: str, configured: Collection[str]) -> bool:
    """Return whether the simulator stands in for a provisioner. `configured` is `--storage-provisioner`."""
    driver = get_driver_name(provisioner)
    if driver in (LOCAL_PROVISIONER, SIMULATED_DRIVER):
        return True
    if not driver or driver.startswith("kubernetes.io/"):
        return False
    return "*" in configured or driver in map(get_driver_name, configured)


def describe_ignored_input(claim_spec: JsonObject, find_attributes_class: Callable[[str], JsonObject | None]) -> str:
    """Return what a simulated provisioner ignores in a claim although a real one might fail on it, or ""."""
    if source := claim_spec.get("dataSourceRef") or claim_spec.get("dataSource"):
        ignored = f"{source.get('kind')} {source.get('name')}"
        return f"kube32-sim ignores the data source {ignored}, and provisions a volume even if that does not exist"
    name = claim_spec.get("volumeAttributesClassName")
    if name and find_attributes_class(name) is None:
        return f"the VolumeAttributesClass {name} does not exist; unlike a real driver, kube32-sim does not wait for it"
    return ""


def format_provisioner_remedy(provisioner: str) -> str:
    """Tell the user how to get volumes from a provisioner that is not simulated."""
    return f"kube32-sim does not simulate {provisioner}; to change that, use --storage-provisioner {provisioner}"
