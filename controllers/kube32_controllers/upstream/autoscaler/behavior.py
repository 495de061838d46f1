"""Apply an autoscaler's stabilization windows, scaling policies and replica limits."""

from math import ceil

from kube32_sim.apimachinery.types import JsonObject

DOWNSCALE_STABILIZATION = 300  # seconds; the default of --horizontal-pod-autoscaler-downscale-stabilization
MAX_POLICY_PERIOD = 1800  # the largest valid periodSeconds
MAX_STABILIZATION_WINDOW = 3600  # the largest valid stabilizationWindowSeconds


class ScalingHistory:
    """The recent recommendations and replica changes of one autoscaler.

    Attributes:
        recommendations: (time, desired replica count) pairs.
        changes: (time, replica delta) pairs. The delta is negative for a scale-down.
    """

    def __init__(self) -> None:
        self.recommendations: list[tuple[float, int]] = []
        self.changes: list[tuple[float, int]] = []

    def is_settled(self, now: float) -> bool:
        """Return whether the history will have the same effect on all later recommendations equal to the last."""
        recent = {count for at, count in self.recommendations if at > now - MAX_STABILIZATION_WINDOW}
        return len(recent) <= 1 and all(at <= now - MAX_POLICY_PERIOD for at, _ in self.changes)

    def stabilize(self, spec: JsonObject, current: int, desired: int, now: float) -> int:
        """Record the recommendation `desired` and return the stabilized replica count.

        Scaling up is limited by the lowest recommendation in the scale-up window, and scaling down by the highest in
        the scale-down window. Without `spec.behavior`, the result is the highest recent recommendation.
        """
        behavior = spec.get("behavior", {})
        up = behavior.get("scaleUp", {}).get("stabilizationWindowSeconds", 0)
        down = behavior.get("scaleDown", {}).get("stabilizationWindowSeconds", DOWNSCALE_STABILIZATION)
        recent = [(at, count) for at, count in self.recommendations if at > now - max(up, down)]
        self.recommendations = [*recent, (now, desired)]
        lowest = min([desired, *(count for at, count in recent if at > now - up)])
        highest = max([desired, *(count for at, count in recent if at > now - down)])
        if not behavior:
            return highest
        return min(max(current, lowest), highest)

    def limit(self, spec: JsonObject, current: int, desired: int, now: float) -> tuple[int, str]:
        """Return the allowed replica count and the reason for the ScalingLimited condition."""
        self.changes = [(at, change) for at, change in self.changes if at > now - MAX_POLICY_PERIOD]
        # Without spec.behavior, upstream at most doubles the replicas in one step, but always allows 4.
        lowest = 0
        highest = max(2 * current, 4)
        if behavior := spec.get("behavior"):
            lowest = current - self._compute_max_step(behavior["scaleDown"], current, -1, now)
            highest = current + self._compute_max_step(behavior["scaleUp"], current, 1, now)
        minimum = spec["minReplicas"]
        maximum = spec["maxReplicas"]
        if desired > min(highest, maximum):
            return (highest, "ScaleUpLimit") if highest < maximum else (maximum, "TooManyReplicas")
        if desired < max(lowest, minimum):
            return (lowest, "ScaleDownLimit") if lowest > minimum else (minimum, "TooFewReplicas")
        return desired, "DesiredWithinRange"

    def _compute_max_step(self, rules: JsonObject, current: int, sign: int, now: float) -> int:
        """Return how many replicas the policies allow to be added (`sign` is 1) or removed (-1)."""
        if rules["selectPolicy"] == "Disabled":
            return 0
        steps: list[int] = []
        for policy in rules["policies"]:
            # A policy limits the change since the start of its period, not the change in this step.
            start = current - sum(change for at, change in self.changes if at > now - policy["periodSeconds"])
            if policy["type"] == "Pods":
                allowed = start + sign * policy["value"]
            else:
                scaled = start * (1 + sign * policy["value"] / 100)
                allowed = ceil(scaled) if sign > 0 else int(scaled)
            steps.append(sign * (allowed - current))
        return max(0, min(steps) if rules["selectPolicy"] == "Min" else max(steps))
