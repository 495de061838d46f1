"""Test connections to etcd over mutual TLS."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.cluster.store_factory import open_store
from kube32_sim.options import EtcdTlsOptions, ServeOptions
from kube32_sim.storage.interface import Store, StoreError
from tests.support.certificates import CertificateAuthority, certificates_for
from tests.support.etcd import running_etcd
from tests.support.objects import stored_config_map
from tests.support.store_model import MAPS


async def test_etcd_connection_requires_valid_ca_and_client_certificate(tmp_path: Path) -> None:
    authority, certificate, key = certificates_for("127.0.0.1")
    for name, content in (("authority", authority), ("certificate", certificate), ("key", key)):
        (tmp_path / name).write_bytes(content)
    client_ca = CertificateAuthority(tmp_path, "callers")
    client_cert = client_ca.client("kube32-sim")
    options = ("--cert-file", tmp_path / "certificate", "--key-file", tmp_path / "key")
    client_auth_flags = ("--client-cert-auth", "--trusted-ca-file", client_ca.file)

    async def connect(access: EtcdTlsOptions) -> Store:
        host, port = etcd.endpoint
        config = ServeOptions(store=f"etcd://{host}:{port}/x", etcd=access).store_config
        return await open_store(config, build_builtin_table(), RealClock())

    good = EtcdTlsOptions(etcd_cafile=tmp_path / "authority", etcd_certfile=client_cert, etcd_keyfile=client_cert)
    with running_etcd(tmp_path, [str(flag) for flag in (*options, *client_auth_flags)]) as etcd:
        store = await connect(good)
        await store.create(MAPS, "a/x", stored_config_map("x"))
        await store.close()
        for bad in (
            EtcdTlsOptions(),
            EtcdTlsOptions(etcd_cafile=tmp_path / "authority"),
            EtcdTlsOptions(etcd_cafile=client_ca.file, etcd_certfile=client_cert, etcd_keyfile=client_cert),
        ):
            with pytest.raises(StoreError, match=r"--store: etcd at 127\.0\.0\.1:[0-9]+ cannot be reached: "):
                await connect(bad)
        with pytest.raises(StoreError, match="--etcd-cafile /nowhere: No such file or directory"):
            await connect(EtcdTlsOptions(etcd_cafile=Path("/nowhere")))
