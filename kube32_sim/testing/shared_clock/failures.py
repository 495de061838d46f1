"""Describe the exception with which a program has failed."""

from __future__ import annotations

import threading
import traceback
from pathlib import Path

HIDDEN_FILES = (str(Path(__file__).parent), threading.__file__, "<frozen runpy>")
_POD_REMEDY = (
    "hint: kube32.start() does not run a program in a pod, so there is no in-cluster configuration and no "
    "ServiceAccount file. Call config.load_config(), which works in both places; or run the program in a pod with "
    'kube32.run_locally(), and mark the test with @pytest.mark.kube32(clock="ticking")'
)


def is_clean_exit(error: BaseException) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)


def describe_failure(error: BaseException) -> str:
    """Return a traceback without the frames that only run the program, and a remedy if the error shows one."""
    summary = traceback.TracebackException.from_exception(error)
    summary.stack[:] = [frame for frame in summary.stack if not frame.filename.startswith(HIDDEN_FILES)]
    text = "".join(summary.format()).rstrip()
    return f"{text}\n{_POD_REMEDY}" if _needs_pod(error) else text


def _needs_pod(error: BaseException) -> bool:
    """Return whether an error, or one that led to it, is for the lack of what Kubernetes gives to each pod."""
    if isinstance(error, OSError) and "/run/secrets/kubernetes.io" in str(error.filename).replace("\\", "/"):
        return True
    if isinstance(error, KeyError) and error.args in (("KUBERNETES_SERVICE_HOST",), ("KUBERNETES_SERVICE_PORT",)):
        return True
    # The official clients raise the same type of error for a bad kubeconfig, so only its origin tells the two apart.
    if any(frame.f_code.co_name == "load_incluster_config" for frame, _ in traceback.walk_tb(error.__traceback__)):
        return True
    causes = error.exceptions if isinstance(error, BaseExceptionGroup) else (error.__context__,)
    return any(_needs_pod(cause) for cause in causes if cause is not None)
