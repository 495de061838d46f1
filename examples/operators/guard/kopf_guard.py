"""Admission webhooks built with kopf that mutate and validate Blinkies.

    export KUBECONFIG=~/.kube/kube32-sim
    kopf run --standalone --namespace default examples/operators/guard/kopf_guard.py

kopf runs the server, writes both webhook configurations and empties them on exit. It needs a certificate unless
`kopf[dev]` is installed.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import kopf
from certificate import ADDRESS, write_certificate
from kubernetes import client

BLINKIES = ("example.com", "v1", "blinkies")
MIN_PERIOD = 0.2
MAX_BOARDS = 10


@kopf.on.startup(backoff=1)
def refuse_real_clusters(**arguments: Any) -> None:
    """Delete this handler to run against a real cluster."""
    kopf.login_via_client(**arguments)  # Ask the server that kopf will use, which in a pod is the pod's own.
    if all(group.name != "sim.kube32.io" for group in client.ApisApi().get_api_versions().groups):
        raise kopf.PermanentError("refusing a server that is not kube32-sim; set KUBECONFIG=~/.kube/kube32-sim")


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, memo: kopf.Memo, **_: Any) -> None:
    memo.directory = tempfile.TemporaryDirectory()
    certificate, key = write_certificate(Path(memo.directory.name))
    settings.admission.server = kopf.WebhookServer(
        addr=ADDRESS, host=ADDRESS, certfile=certificate, pkeyfile=key, cafile=certificate
    )
    settings.admission.managed = "kopf-guard.example.com"


@kopf.on.cleanup()
def clean_up(memo: kopf.Memo, **_: Any) -> None:
    memo.directory.cleanup()


@kopf.on.mutate(*BLINKIES)
def slow_down(spec: kopf.Spec, patch: kopf.Patch, warnings: list[str], **_: Any) -> None:
    if spec["period"] < MIN_PERIOD:
        warnings.append(f"nobody sees a LED that blinks faster than every {MIN_PERIOD} s")
        patch.spec["period"] = MIN_PERIOD


@kopf.on.validate(*BLINKIES, operations=["CREATE", "UPDATE"])
def not_too_many(spec: kopf.Spec, userinfo: kopf.UserInfo, **_: Any) -> None:
    if spec["boards"] > MAX_BOARDS:
        raise kopf.AdmissionError(f"{userinfo['username']} may have {MAX_BOARDS} boards at most", code=403)
