"""Define the `kube32` and `kubernetes` profiles, which select the system that a cluster simulates.

The `cluster` package resolves the profile and passes the relevant settings to each component. `--profile kestrel` is
no third profile, but `kube32` with Kestrel's scheduler.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial

from kube32_sim.apis.core.node_ttl import select_ttl
from kube32_sim.apiserver.bootstrap import KUBE32_NAMESPACE
from kube32_sim.cluster.controller_descriptor import ControllerDescriptor, Enabled, select_controllers
from kube32_sim.cluster.controller_table import CONTROLLERS, UNSIMULATED_CONTROLLERS
from kube32_sim.kubelet.node_types import NodeType, get_builtin_node_types, load_node_types
from kube32_sim.options import (
    DEFAULT_KUBELET_RULES,
    KUBE32_TRAITS,
    KUBELET_RULES_BY_PROFILE,
    KUBERNETES_TRAITS,
    Firmware,
    KubeletRules,
    OptionError,
    ServeOptions,
    Traits,
    get_firmware,
)
from kube32_sim.options.admission import DEFAULT_PLUGINS
from kube32_sim.scheduler.algorithms import load_scheduler_config


@dataclass(frozen=True, slots=True)
class ApiRules:
    """API server behavior that differs between profiles.

    Attributes:
        lenient: Accept requests that kube32's kubelet and client send but that Kubernetes would reject.
        board_annotations: Validate the annotations that assign GPIO pins to hardware buses or hold a Wasm module.
        quota_in_admission: Admission reads and increases the usage in a ResourceQuota's status.
        cascade_by_default: A deletion without a propagation policy deletes the dependents of every kind, even a Job.
        extra_namespaces: Initial namespaces in addition to upstream's.
        warn_about_boards: Warn about requests that real kube32 would reject or partly ignore.
        strict: Serve only kube32's API, with a board's limits and no Service addresses.
        skip_simulated_webhooks: Skip an admission webhook, with a warning, if its backends are ready simulated pods.
        system_config_maps: Publish kube-apiserver's ConfigMaps in kube-system.
        plain_errors: Errors that arise outside a request's handler, such as the 429 of an overload, are plain text.
        etcd_history: The reads that Kubernetes answers from etcd's history expire even if their resource is unchanged.
    """

    lenient: bool
    board_annotations: bool
    quota_in_admission: bool
    cascade_by_default: bool = False
    extra_namespaces: tuple[str, ...] = ()
    warn_about_boards: bool = False
    strict: bool = False
    skip_simulated_webhooks: bool = False
    system_config_maps: bool = False
    plain_errors: bool = False
    etcd_history: bool = False


@dataclass(frozen=True, slots=True)
class Profile:
    """The API rules, controllers, scheduler and node types of a cluster.

    Attributes:
        scheduler: Name of the algorithm, as in `--scheduler-profile`.
        load_node_types: Returns the node types by name. Deferred, so that a cluster without nodes starts faster.
        admission_plugins: The names of the enabled admission plugins.
        controllers: The enabled controllers by name, in start order.
        unavailable_controllers: Names that `--controllers` enables, but that this profile has no controller for.
    """

    name: str
    traits: Traits
    api: ApiRules
    scheduler: str
    load_node_types: Callable[[], Mapping[str, NodeType]]
    kubelet: KubeletRules = DEFAULT_KUBELET_RULES
    admission_plugins: frozenset[str] = frozenset(DEFAULT_PLUGINS)
    controllers: Mapping[str, ControllerDescriptor] = field(default_factory=dict)
    unavailable_controllers: tuple[str, ...] = ()

    @property
    def firmware(self) -> Firmware:
        """The version of kube32 that the control plane and the simulated boards run."""
        return self.kubelet.firmware

    @property
    def has_controllers(self) -> bool:
        """Whether more than a bare API server runs."""
        return any(row.enabled is not Enabled.ALWAYS for row in self.controllers.values())


KUBE32 = Profile(
    name="kube32",
    traits=KUBE32_TRAITS,
    api=ApiRules(
        cascade_by_default=True,
        warn_about_boards=True,
        extra_namespaces=(KUBE32_NAMESPACE,),
        quota_in_admission=False,
        lenient=True,
        board_annotations=True,
    ),
    scheduler="kube32",
    admission_plugins=frozenset(DEFAULT_PLUGINS) - {"TaintNodesByCondition"},
    load_node_types=get_builtin_node_types,
)

KUBERNETES = Profile(
    name="kubernetes",
    traits=KUBERNETES_TRAITS,
    api=ApiRules(
        skip_simulated_webhooks=True,
        system_config_maps=True,
        plain_errors=True,
        etcd_history=True,
        quota_in_admission=True,
        lenient=False,
        board_annotations=False,
    ),
    scheduler="kubernetes",
    kubelet=KUBELET_RULES_BY_PROFILE["kubernetes"],
    load_node_types=get_builtin_node_types,
)


def resolve_profile(options: ServeOptions) -> Profile:
    """Return the profile that `--profile` selects, as modified by the other options.

    Raises:
        OptionError: `--controllers` or `--scheduler-config` is invalid, or an option needs a disabled scheduler.
    """
    choice = options.profile_choice
    traits = options.traits
    base = KUBE32 if traits.has_firmware else KUBERNETES
    selection = select_controllers(options.controllers, traits, CONTROLLERS, UNSIMULATED_CONTROLLERS)
    controllers = {row.name: row for row in selection.enabled}
    if options.scheduler_config is not None:
        if "scheduler" not in controllers:
            raise OptionError("--scheduler-config requires the scheduler, which --controllers disables")
        load_scheduler_config(options.scheduler_config)  # Reject an invalid file before the store is opened.
    is_requested = options.scheduler_profile or choice.overrides_scheduler
    if is_requested and choice.scheduler != KUBE32.scheduler and "scheduler" not in controllers:
        flag = "--scheduler-profile" if options.scheduler_profile else "--profile"
        raise OptionError(f"{flag} {choice.scheduler} requires the scheduler, which --controllers disables")
    if choice.scheduler != KUBERNETES.scheduler:  # The other schedulers allocate no devices.
        controllers.pop("resourceclaim", None)
    if options.strict:  # kube32 creates no ServiceAccounts or token Secrets.
        controllers.pop("serviceaccount", None)
        controllers.pop("serviceaccount-token", None)
    profile = replace(
        base,
        traits=traits,
        controllers=controllers,
        unavailable_controllers=selection.unavailable,
        scheduler=choice.scheduler,
        kubelet=base.kubelet._replace(firmware=get_firmware(options.firmware)),
    )

    plugins = base.admission_plugins
    if options.strict:
        plugins -= {"ServiceAccount"}
        api = replace(profile.api, strict=True)
        kubelet = profile.kubelet._replace(loads_modules=True, writes_sparse_status=True)
        profile = replace(profile, api=api, kubelet=kubelet)
    if base is KUBERNETES and not profile.has_controllers:
        # A standalone kube-apiserver, as in envtest: nothing creates ServiceAccounts, and no add-on needs the CA.
        plugins -= {"ServiceAccount"}
        profile = replace(profile, api=replace(profile.api, system_config_maps=False))
    profile = replace(profile, admission_plugins=(plugins | options.enabled_plugins) - options.disabled_plugins)
    if base is KUBERNETES and choice.overrides_scheduler:
        # The other schedulers bind pods that the upstream kubelet would reject.
        profile = replace(profile, kubelet=profile.kubelet._replace(checks_placement=False))
    if "ttl" in controllers:
        profile = replace(profile, kubelet=profile.kubelet._replace(node_ttl=select_ttl(len(options.boards))))
    if options.pod_start_latency is not None:
        profile = replace(profile, kubelet=profile.kubelet._replace(pod_start_latency=options.pod_start_latency))
    if options.pod_stop_latency is not None:
        profile = replace(profile, kubelet=profile.kubelet._replace(pod_stop_latency=options.pod_stop_latency))
    if options.board_file is not None:
        profile = replace(profile, load_node_types=cache(partial(load_node_types, options.board_file)))
    return profile
