"""The options of `kube32-sim serve` and `Cluster`, which are declared in `serve.py`.

The command-line parser and the pytest plugin import this package, so it must need only the standard library.
"""

from kube32_sim.options.errors import CommandError, OptionError, format_choices, format_flag_name, format_invalid_value
from kube32_sim.options.firmware import BASELINE, FIRMWARES, Firmware, get_firmware
from kube32_sim.options.groups import (
    DEFAULT_ELECTION,
    DEFAULT_LIMITS,
    ELECTION_JITTER,
    NO_ETCD_TLS,
    EtcdTlsOptions,
    LeaderElectionOptions,
    Limits,
)
from kube32_sim.options.nodes import (
    BOARDS,
    DEFAULT_KUBELET_RULES,
    DEFAULT_PROFILE,
    KUBELET_RULES_BY_PROFILE,
    LINUX,
    MAX_BOARDS,
    MAX_LINUX_NODES,
    NODE_PREFIX,
    PROFILES,
    RENEWALS_PER_LEASE,
    HeartbeatConfig,
    KubeletRules,
    get_default_node_type,
    read_board_file,
)
from kube32_sim.options.parsers import StoreConfig, WebhookRoutes, parse_store_url, parse_webhook_routes
from kube32_sim.options.profiles import SCHEDULER_PROFILES
from kube32_sim.options.serve import KUBECONFIG, SERVE_OPTIONS, OptionKeywords, ServeOptions
from kube32_sim.options.traits import KUBE32_TRAITS, KUBERNETES_TRAITS, Capability, Traits
from kube32_sim.options.workloads import UPSTREAM_WORKLOADS, WorkloadRules

__all__ = [
    "BASELINE",
    "BOARDS",
    "DEFAULT_ELECTION",
    "DEFAULT_KUBELET_RULES",
    "DEFAULT_LIMITS",
    "DEFAULT_PROFILE",
    "ELECTION_JITTER",
    "FIRMWARES",
    "KUBE32_TRAITS",
    "KUBECONFIG",
    "KUBELET_RULES_BY_PROFILE",
    "KUBERNETES_TRAITS",
    "LINUX",
    "MAX_BOARDS",
    "MAX_LINUX_NODES",
    "NODE_PREFIX",
    "NO_ETCD_TLS",
    "PROFILES",
    "RENEWALS_PER_LEASE",
    "SCHEDULER_PROFILES",
    "SERVE_OPTIONS",
    "UPSTREAM_WORKLOADS",
    "Capability",
    "CommandError",
    "EtcdTlsOptions",
    "Firmware",
    "HeartbeatConfig",
    "KubeletRules",
    "LeaderElectionOptions",
    "Limits",
    "OptionError",
    "OptionKeywords",
    "ServeOptions",
    "StoreConfig",
    "Traits",
    "WebhookRoutes",
    "WorkloadRules",
    "format_choices",
    "format_flag_name",
    "format_invalid_value",
    "get_default_node_type",
    "get_firmware",
    "parse_store_url",
    "parse_webhook_routes",
    "read_board_file",
]
