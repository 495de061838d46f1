"""Stop the time while pdb waits for a command."""

from __future__ import annotations

import pdb
import threading
from functools import wraps
from typing import Any

from kube32_sim.testing import patches
from kube32_sim.testing.shared_clock.threads import ThreadTable

__tracebackhide__ = True


def pause_at_prompts(table: ThreadTable) -> None:
    """Patch pdb and its subclasses. Time passes during a command, because that may step over a sleep or advance."""
    at_prompt: set[threading.Thread] = set()

    def set_at_prompt(is_at_prompt: bool) -> None:
        thread = threading.current_thread()
        (at_prompt.add if is_at_prompt else at_prompt.discard)(thread)
        # A debugger may sleep while it waits for input. On a clock that stands still, that sleep would never end.
        table.current.thread = None if is_at_prompt else table.threads.get(thread)
        table.timeline.set_paused(bool(at_prompt))

    def patch(name: str, *, is_at_prompt: bool) -> None:
        original = getattr(pdb.Pdb, name)

        @wraps(original)
        def patched(*args: Any, **named: Any) -> Any:
            was_at_prompt = threading.current_thread() in at_prompt
            set_at_prompt(is_at_prompt)
            try:
                return original(*args, **named)
            finally:
                set_at_prompt(was_at_prompt)

        patches.replace(pdb.Pdb, name, patched)

    patch("interaction", is_at_prompt=True)
    patch("onecmd", is_at_prompt=False)
