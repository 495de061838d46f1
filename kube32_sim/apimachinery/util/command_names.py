"""Name commands in messages as the user types them, so that a hint can be pasted."""

import os

PROGRAM_ENV_VAR = "KUBE32_SIM_PROGRAM"
"""`run.py` sets this environment variable to the command that starts it."""


def is_started_by_run_py() -> bool:
    return bool(os.environ.get(PROGRAM_ENV_VAR))


def get_sim_command() -> str:
    """Return `kube32-sim`, or the `run.py` command that stands for it."""
    return os.environ.get(PROGRAM_ENV_VAR) or "kube32-sim"


def get_kubectl_command() -> str:
    """Return the command for kubectl. A user of `run.py` may have none, or one that leads to a real cluster."""
    return f"{get_sim_command()} kubectl" if is_started_by_run_py() else "kubectl"
