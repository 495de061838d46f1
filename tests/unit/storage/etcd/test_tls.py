"""etcd behind TLS: known by its authority, and wanting a certificate."""

from __future__ import annotations

from pathlib import Path

import pytest

from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.cluster.store_factory import open_store
from kube32_sim.options import EtcdTlsOptions, OptionError, ServeOptions
from kube32_sim.storage.interface import Store, StoreError
from tests.support.certificates import Maker, certificates_for
from tests.support.etcd import running_etcd
from tests.support.store_model import MAPS
from tests.unit.storage.etcd.helpers import config_map


async def test_etcd_and_its_callers_know_each_other_by_certificates(tmp_path: Path) -> None:
    authority, certificate, key = certificates_for("127.0.0.1")
    for name, content in (("authority", authority), ("certificate", certificate), ("key", key)):
        (tmp_path / name).write_bytes(content)
    callers = Maker(tmp_path, "callers")
    ours = callers.client("kube32-sim")
    options = ("--cert-file", tmp_path / "certificate", "--key-file", tmp_path / "key")
    wanted = ("--client-cert-auth", "--trusted-ca-file", callers.file)

    async def opened(access: EtcdTlsOptions) -> Store:
        host, port = etcd.endpoint
        place = ServeOptions(store=f"etcd://{host}:{port}/x", etcd=access).store_place
        return await open_store(place, builtin_table(), RealClock())

    good = EtcdTlsOptions(etcd_cafile=tmp_path / "authority", etcd_certfile=ours, etcd_keyfile=ours)
    with running_etcd(tmp_path, [str(word) for word in (*options, *wanted)]) as etcd:
        store = await opened(good)
        await store.create(MAPS, "a/x", config_map("x"))
        await store.close()
        for bad in (
            EtcdTlsOptions(),
            EtcdTlsOptions(etcd_cafile=tmp_path / "authority"),
            EtcdTlsOptions(etcd_cafile=callers.file, etcd_certfile=ours, etcd_keyfile=ours),
        ):
            with pytest.raises(StoreError, match=r"--store: etcd at 127\.0\.0\.1:[0-9]+ cannot be reached: "):
                await opened(bad)
        with pytest.raises(StoreError, match="--etcd-cafile /nowhere: No such file or directory"):
            await opened(EtcdTlsOptions(etcd_cafile=Path("/nowhere")))


def test_options_that_do_not_go_together() -> None:
    file = Path("x.pem")
    with pytest.raises(ValueError, match="--etcd-certfile and --etcd-keyfile must be used together"):
        EtcdTlsOptions(etcd_cafile=file, etcd_certfile=file)
    with pytest.raises(ValueError, match="--etcd-certfile requires --etcd-cafile"):
        EtcdTlsOptions(etcd_certfile=file, etcd_keyfile=file)
    with pytest.raises(OptionError, match="--etcd-cafile requires --store etcd://HOST:PORT, not memory"):
        ServeOptions(etcd=EtcdTlsOptions(etcd_cafile=file))
