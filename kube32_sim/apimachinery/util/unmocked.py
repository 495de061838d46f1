"""Give code that runs in the middle of a user's test the functions of `os` that the test may have mocked.

Importing a function by name is not enough for a module that is loaded on first use: it would keep the mock for good.
"""

import os
import sys

unmocked_os = sys.modules[os.name]
"""The built-in module `posix` or `nt`, from which `os` copies functions such as `listdir`."""
