"""Resolve the name of a profile into the system that is simulated and its scheduler."""

from typing import Literal, NamedTuple, cast, get_args

from kube32_sim.options.errors import CommandError
from kube32_sim.options.firmware import Firmware
from kube32_sim.options.traits import KUBERNETES_TRAITS, Traits

ProfileName = Literal["kube32", "kestrel", "kubernetes"]
SchedulerName = Literal["kube32", "kestrel", "kubernetes"]

SCHEDULER_PROFILES = get_args(SchedulerName)


class ProfileChoice(NamedTuple):
    """A system, which decides the API rules, controllers and default nodes, and the scheduler that it runs."""

    system: Literal["kube32", "kubernetes"]
    scheduler: SchedulerName

    @property
    def overrides_scheduler(self) -> bool:
        """Whether the scheduler is not the system's own."""
        return self.scheduler != self.system

    @property
    def name(self) -> ProfileName:
        """The value of `--profile` that selects this system and, if there is such a value, this scheduler too."""
        return "kestrel" if self == _CHOICES["kestrel"] else self.system

    def get_traits(self, firmware: Firmware) -> Traits:
        """Return what a cluster of this system has. Kubernetes has no firmware, so that matters only for kube32."""
        return KUBERNETES_TRAITS if self.system == "kubernetes" else firmware.traits


_CHOICES = {
    "kube32": ProfileChoice("kube32", "kube32"),
    "kestrel": ProfileChoice("kube32", "kestrel"),
    "kubernetes": ProfileChoice("kubernetes", "kubernetes"),
}


def choose_profile(name: str | None, scheduler: str | None = None) -> ProfileChoice:
    """Return what values of `--profile` and `--scheduler-profile` select. Either may be unset.

    Raises:
        CommandError: A name is unknown, as in a file or server of a later version.
    """
    choice = _CHOICES.get(name or "kube32")
    if choice is None:
        raise CommandError(f"the cluster has the unknown profile {name!r}; upgrade kube32-sim")
    if scheduler and scheduler not in SCHEDULER_PROFILES:
        raise CommandError(f"the cluster has the unknown scheduler {scheduler!r}; upgrade kube32-sim")
    return ProfileChoice(choice.system, cast("SchedulerName", scheduler or choice.scheduler))
