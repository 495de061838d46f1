"""The rules in which the schedulers of kube32's versions differ."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class SchedulingRules:
    """What a firmware's scheduler considers beyond memory, counted peripherals and node selectors.

    Attributes:
        honors_constraints: It honors taints, affinity, spread constraints and `kube32.io/prefer-nodes`. It also keeps
            a pod off the nodes that lack its embedded module.
        counts_every_request: It also counts CPU, and a specific pin such as `esp32.io/gpio-4` as one of the board's.
            Each limit is the default of its own request. Otherwise, one request hides all limits.
        binds_local_claims: It binds a PersistentVolumeClaim to the node of its first pod, and keeps later pods there.
            It also reads the storage and the free peripherals that Nodes report.
    """

    honors_constraints: bool = False
    counts_every_request: bool = False
    binds_local_claims: bool = False


BASELINE_SCHEDULING = SchedulingRules()
RELEASE_0_2_SCHEDULING = SchedulingRules(honors_constraints=True, counts_every_request=True, binds_local_claims=True)
