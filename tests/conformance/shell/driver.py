"""Run scripts in a root directory, as process 1 of the namespaces that `real_shells.py` creates.

The arguments are the directory and the name of the shell. Standard input is a JSON list of scripts. For each script,
standard output has a line with its exit code, a colon and its output in hexadecimal.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress

_TIMEOUT_SECONDS = 60


def _run_script(shell: str, script: str) -> tuple[int, bytes]:
    for directory, mode in (("/work", 0o777), ("/tmp", 0o1777)):
        shutil.rmtree(directory)
        os.mkdir(directory)
        os.chmod(directory, mode)
    result = subprocess.run(
        [shell, "-c", script.encode()],
        cwd="/work",
        env={"PATH": "/usr/bin:/bin", "HOME": "/root"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        timeout=_TIMEOUT_SECONDS,
        check=False,
    )
    return 128 - result.returncode if result.returncode < 0 else result.returncode, result.stdout


def _reap_orphans() -> None:
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def main(root: str, shell: str) -> None:
    os.chroot(root)
    os.chdir("/")
    os.umask(0o022)
    # Tests that run in the background or under nohup ignore these signals. A shell would inherit that, and then refuse
    # to trap them.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_DFL)
    for script in json.load(sys.stdin):
        status, output = _run_script(shell, script)
        _reap_orphans()
        print(f"{status}:{output.hex()}")


if __name__ == "__main__":
    main(*sys.argv[1:])
