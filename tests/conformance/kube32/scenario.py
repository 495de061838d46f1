"""Declare scenarios, and find them."""

import importlib
import pkgutil
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from kube32_sim.options import FIRMWARES
from tests.conformance.kube32 import scenarios
from tests.conformance.kube32.server import Server, Setup

type Mode = Literal["default", "strict"]
type Play = Callable[[Server], None]

MODES: tuple[Mode, ...] = ("default", "strict")
STRICT_ONLY: tuple[Mode, ...] = ("strict",)
BEFORE_0_2 = ("baseline", "0.1")
SINCE_0_2 = tuple(name for name in FIRMWARES if name not in BEFORE_0_2)
_DEFAULT_SETUP = Setup()


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """A function that notes facts, and the servers on which it is played."""

    play: Play
    setup: Setup
    firmwares: tuple[str, ...] | None
    modes: tuple[Mode, ...]
    is_slow: bool

    @property
    def topic(self) -> str:
        return self.play.__module__.rpartition(".")[2]

    @property
    def name(self) -> str:
        return f"{self.topic}.{self.play.__name__}"

    def applies_to(self, firmware: str) -> bool:
        return self.firmwares is None or firmware in self.firmwares


def scenario(
    setup: Setup = _DEFAULT_SETUP,
    *,
    firmwares: tuple[str, ...] | None = None,
    modes: tuple[Mode, ...] = MODES,
    is_slow: bool = False,
) -> Callable[[Play], Scenario]:
    """Declare a scenario. By default, it applies to every firmware, with and without `--strict`.

    A slow one is replayed only by `run.py test --all`.
    """
    return lambda play: Scenario(play=play, setup=setup, firmwares=firmwares, modes=modes, is_slow=is_slow)


def list_scenarios(firmware: str) -> list[Scenario]:
    topics = pkgutil.iter_modules(scenarios.__path__, prefix=f"{scenarios.__name__}.")
    members = [member for topic in topics for member in vars(importlib.import_module(topic.name)).values()]
    return [member for member in members if isinstance(member, Scenario) and member.applies_to(firmware)]
