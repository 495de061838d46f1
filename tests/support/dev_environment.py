"""Stop pytest with the command to use if the test tools are missing.

pyproject.toml loads this module first, because pytest imports the other plugins before any conftest.py.
"""

from importlib.util import find_spec

import pytest

if missing := [name for name in ("xdist", "pytest_asyncio", "hypothesis", "pytest_timeout") if not find_spec(name)]:
    raise pytest.UsageError(
        f"kube32-sim's own tests need packages that this environment lacks, such as {missing[0]}; "
        "run `python3 run.py test`, which installs them inside the clone"
    )
