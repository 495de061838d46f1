"""Test which CSI driver a volume or provisioner belongs to."""

import pytest

from kube32_sim.apis import csi


@pytest.mark.parametrize(
    ("provisioner", "configured", "expected"),
    [
        (csi.LOCAL_PROVISIONER, [], True),
        ("example.com/disk", ["*"], True),
        ("example.com/disk", ["example.com/other"], False),
        ("kubernetes.io/aws-ebs", ["ebs.csi.aws.com"], True),
        ("ebs.csi.aws.com", ["kubernetes.io/aws-ebs"], True),
        ("kubernetes.io/no-provisioner", ["*"], False),
        ("", ["*"], False),
    ],
)
def test_built_in_and_configured_drivers_are_simulated(provisioner: str, configured: list[str], expected: bool) -> None:
    assert csi.is_simulated(provisioner, configured) is expected


def test_only_volumes_with_a_handle_and_migrated_disks_are_csi_volumes() -> None:
    assert csi.find_csi_volume({"csi": {"driver": "d", "volumeHandle": "h"}}) == ("d", "h")
    assert csi.find_csi_volume({"gcePersistentDisk": {"pdName": "h"}}) == ("pd.csi.storage.gke.io", "h")
    assert csi.find_csi_volume({"csi": {"driver": "d"}}) is None
