"""Apply the timing and thresholds of a container's probes. All functions are pure.

A probe is due every `periodSeconds`, starting `initialDelaySeconds` after its container. It is scheduled only while its
answer could change something, so a healthy pod needs no timers.
"""

from math import floor

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import ProbeResult
from kube32_sim.kubelet.state.pod import ProbeState

# Unix times are rounded, so a probe that is exactly on time could otherwise seem early, and be scheduled twice.
_TOLERANCE_SECONDS = 1e-4


def get_first_probe_time(settings: JsonObject, started_at: float) -> float:
    return started_at + float(settings.get("initialDelaySeconds") or 0)


def get_next_probe_time(settings: JsonObject, started_at: float, after: float) -> float:
    """Return the first time later than `after` at which a probe is due."""
    first = get_first_probe_time(settings, started_at)
    period = float(settings.get("periodSeconds") or 10)
    elapsed_periods = floor((after - first + _TOLERANCE_SECONDS) / period)
    return first + period * max(0, elapsed_periods + 1)


def apply_result(probe: ProbeState, settings: JsonObject, success: bool) -> ProbeState:
    """Return the unscheduled state of a probe after one more answer."""
    if success:
        successes = probe.successes + 1
        passing = probe.passing or successes >= (settings.get("successThreshold") or 1)
        return ProbeState(probe.kind, passing, successes=successes)
    failed = ProbeState(probe.kind, probe.passing, failures=probe.failures + 1)
    return failed._replace(passing=False) if has_failed(failed, settings) else failed


def has_failed(probe: ProbeState, settings: JsonObject) -> bool:
    """Return whether a probe has reached its failure threshold."""
    return bool(probe.failures >= (settings.get("failureThreshold") or 3))


def is_steady(probe: ProbeState, settings: JsonObject, result: ProbeResult | None) -> bool:
    """Return whether further probes would change nothing, given the answer that all would get, if it is known."""
    if result is None:
        return False
    if result.success:
        return probe.passing and probe.failures == 0
    return has_failed(probe, settings)
