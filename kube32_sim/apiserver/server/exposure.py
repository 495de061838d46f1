"""Reject or warn about configurations that expose the server or its secrets to others."""

import logging
import stat
import sys
from collections.abc import Iterable
from pathlib import Path

from kube32_sim.apimachinery.util.hosts import is_loopback
from kube32_sim.options import OptionError, ServeOptions

log = logging.getLogger(__name__)


def check_exposure(options: ServeOptions, addresses: Iterable[str]) -> None:
    """Check the resolved listen addresses, and warn if remote access is unencrypted or unauthenticated.

    Raises:
        OptionError: Other machines could connect without credentials, and `--allow-anonymous` is not set.
    """
    external = [address for address in addresses if not is_loopback(address)]
    if not external:
        return
    if options.requires_authentication:
        if not options.tls:
            log.warning(
                "remote clients that use plain HTTP, such as boards, send their tokens in the clear; "
                "to refuse them, add --tls-self-signed"
            )
        return
    if not options.allow_anonymous:
        raise OptionError(
            f"--host: {options.host} resolves to {external[0]}, which other machines can reach; "
            "specify a loopback address such as 127.0.0.1"
        )
    log.warning("anyone who can reach %s has administrator access to this simulator", ", ".join(external))


def warn_if_world_readable(option: str, path: Path) -> None:
    """Log a warning if every local user can read a file that contains secrets."""
    if sys.platform == "win32":  # Access control lists protect files there, and Python reports every mode as readable.
        return
    try:
        mode = path.stat().st_mode
    except OSError:
        return
    if mode & stat.S_IROTH:
        log.warning("%s %s: the file is world-readable; protect it with `chmod 600`", option, path)
