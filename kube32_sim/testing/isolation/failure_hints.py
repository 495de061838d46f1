"""Name the remedy when a program has looked for a cluster where isolation provides none.

These errors come from other libraries. A web framework logs them instead of raising them, and a script raises them in
another process, so only their text identifies them.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from kube32_sim.testing.isolation.guard import HOME_REMEDY
from kube32_sim.testing.options import IN_CLUSTER_SETTING, PRIVATE_HOME_SETTING


class _Hint(NamedTuple):
    pattern: str
    setting: str | None  # the one that the text recommends
    text: str


_NO_ACCOUNT_FILE = r"No such file or directory: .*kubernetes\.io[/\\]+serviceaccount[/\\]+"
_NO_POD_CONFIG = rf"Service host/port is not set|Service token file does not exist|{_NO_ACCOUNT_FILE}namespace"
_NO_KUBECONFIG = r"Invalid kube-config file|No such file or directory: .*\.kube[/\\]+config"
# A program that falls back from the pod's configuration to a kubeconfig shows both errors, so the latter comes first.
_HINTS = (
    _Hint(_NO_KUBECONFIG, PRIVATE_HOME_SETTING, f"a kubeconfig could not be loaded. {HOME_REMEDY}"),
    _Hint(
        # Where pytest itself runs in a pod, a client from import has loaded that pod's configuration, and is refused.
        rf"{_NO_POD_CONFIG}|listed in \$KUBERNETES_SERVICE_HOST",
        IN_CLUSTER_SETTING,
        "if code in the test process, or a script of kube32.start(), needs load_incluster_config() or its pod's "
        f"namespace, put `{IN_CLUSTER_SETTING} = true` in pytest.ini",
    ),
    _Hint(
        rf"{_NO_POD_CONFIG}|{_NO_ACCOUNT_FILE}|KeyError: 'KUBERNETES_SERVICE_",
        None,
        "only a program in a pod has all of a ServiceAccount's files, and KUBERNETES_SERVICE_HOST. Call "
        "config.load_config(), which works in both places; or run the program in a pod with kube32.run_locally(), "
        'which needs user namespaces for this, and @pytest.mark.kube32(clock="ticking") instead of the shared clock',
    ),
)


def find_hint(failure: str, useful_settings: Collection[str]) -> str | None:
    """Return the first hint that fits a failure's text and output, and needs none but the `useful_settings`."""
    hints = (hint for hint in _HINTS if hint.setting is None or hint.setting in useful_settings)
    return next((f"hint: {hint.text}" for hint in hints if re.search(hint.pattern, failure)), None)
