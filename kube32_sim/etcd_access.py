"""How etcd is spoken to: options of `serve`, with kube-apiserver's names."""

from __future__ import annotations

import argparse
from dataclasses import dataclass, field, fields
from pathlib import Path

from kube32_sim.option_fields import flag


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdAccess:
    """Each field is an option of the same name; without any, etcd is spoken to without TLS.  Raises ValueError."""

    etcd_cafile: Path | None = field(
        default=None, metadata={"text": "Connect to etcd over TLS and verify it against this PEM CA bundle."}
    )
    etcd_certfile: Path | None = field(default=None, metadata={"text": "PEM client certificate for etcd."})
    etcd_keyfile: Path | None = field(default=None, metadata={"text": "PEM private key for --etcd-certfile."})

    def __post_init__(self) -> None:
        if (self.etcd_certfile is None) != (self.etcd_keyfile is None):
            raise ValueError("--etcd-certfile and --etcd-keyfile must be used together")
        if self.etcd_certfile is not None and self.etcd_cafile is None:
            raise ValueError("--etcd-certfile requires --etcd-cafile")

    @property
    def given(self) -> bool:
        return self.etcd_cafile is not None


def add_etcd_access(group: argparse._ArgumentGroup) -> None:
    for option in fields(EtcdAccess):
        group.add_argument(flag(option.name), type=Path, metavar="FILE", help=option.metadata["text"])


PLAIN = EtcdAccess()
