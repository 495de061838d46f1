"""Stop pytest with the command to use if the test tools are missing.

pyproject.toml loads this module first, because pytest imports the other plugins before any conftest.py.
"""

from importlib.util import find_spec

import pytest

# pytest's plugins and conftest.py import these. aiohttp stands for the dependencies of the package itself.
REQUIRED_MODULES = ("xdist", "pytest_asyncio", "hypothesis", "pytest_timeout", "filelock", "aiohttp")

if missing := [name for name in REQUIRED_MODULES if not find_spec(name)]:
    raise pytest.UsageError(
        f"kube32-sim's own tests need packages that this environment lacks, such as {missing[0]}; "
        "run `python3 run.py test`, which installs them inside the clone, or install them in this environment with "
        "`pip install --no-deps -r requirements/dev.txt && pip install -e .`"
    )
