"""Find a container's command, and decide from the manifest alone whether the shell should try to run it."""

import posixpath
import re
from collections.abc import Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.stock_images import DEFAULT_PATH, NETWORK_CLIENTS, find_stock_image

_PAUSE_IMAGE = re.compile(r"(?:.*/)?(?:mirrored-)?pause(?:-amd64|-arm64)?(?:[:@][^/]*)?")
_DISTROLESS_IMAGE = re.compile(r"gcr\.io/distroless/[^:@]*(?::(?!debug).*)?")
# Without `command`, these words in `args` are more likely to be subcommands of the image's entrypoint.
_COMMON_SUBCOMMANDS = frozenset({"diff", "find", "kill", "sort", "sync", "test"})


def is_pause_container(spec: JsonObject) -> bool:
    """Return whether a container runs the program of a `pause` image, which waits until it is stopped."""
    return (spec.get("command") or ["/pause"]) == ["/pause"] and bool(_PAUSE_IMAGE.fullmatch(spec.get("image", "")))


def lacks_shell(image: str) -> bool:
    """Return whether an image's name shows that it has neither a shell nor the standard utilities."""
    return image == "scratch" or bool(_PAUSE_IMAGE.fullmatch(image) or _DISTROLESS_IMAGE.fullmatch(image))


def find_command(spec: JsonObject) -> list[str] | None:
    """Return a container's command line before `$(VAR)` is expanded, or None if the image's entrypoint decides."""
    args = spec.get("args") or []
    if spec.get("command"):
        return [*spec["command"], *args]
    if image := find_stock_image(spec.get("image", "")):
        # The entrypoint of the bash image passes options on to its default command.
        is_option = image.name == "bash" and bool(args) and args[0].startswith("-")
        return [*image.command, *args] if not args or is_option else args
    return args if args and _names_standard_program(args) else None


def skips_entrypoint(spec: JsonObject) -> bool:
    """Return whether a container's `args` really go to an unknown entrypoint, which may do more than run them."""
    return not (spec.get("command") or find_stock_image(spec.get("image", "")) or is_pause_container(spec))


def runs_network_client(spec: JsonObject) -> bool:
    """Return whether a container's own program is one such as `nc`, of which only some uses are simulated."""
    command = find_command(spec)
    return command is not None and posixpath.basename(command[0]) in NETWORK_CLIENTS


def find_sleep_time(command: Sequence[str]) -> float | None:
    """Return the seconds for which a command such as `sleep 3600` or `sleep infinity` waits, or None for any other."""
    if len(command) == 2 and command[0] == "sleep" and re.fullmatch("[0-9]{1,9}|infinity", command[1]):
        return float(command[1])
    return None


def _names_standard_program(args: Sequence[str]) -> bool:
    from kube32_sim.shell import is_simulated_program

    if args[0] == "test":
        return len(args) > 2 and (re.fullmatch("-[a-z]", args[1]) is not None or args[2] in ("=", "!=", "-eq"))
    return not args[0].startswith("-") and args[0] not in _COMMON_SUBCOMMANDS and is_simulated_program(args[0])


def find_program_obstacle(spec: JsonObject, program: str) -> str:
    """Return why the first word of a command is not simulated in a container, or "" if the shell may know it."""
    from kube32_sim.shell import is_never_a_program, is_simulated_program

    if is_simulated_program(program) or is_never_a_program(program) or _may_be_provided(spec, program):
        return ""
    return f'the program "{program}" is not simulated'


def find_start_error(spec: JsonObject) -> str:
    """Return runc's error if the manifest shows that a container's program does not exist, or "".

    The shell would find that out too, but only after the container had been reported as running.
    """
    from kube32_sim.shell import is_never_a_program

    command = find_command(spec)
    if command is None:
        return ""
    program = command[0]
    image = find_stock_image(spec.get("image", ""))
    is_missing = is_never_a_program(program) or (image is not None and image.lacks_shell(program))
    if not is_missing or _may_be_provided(spec, program):
        return ""
    cause = f"stat {program}: no such file or directory" if "/" in program else "executable file not found in $PATH"
    return f'exec: "{program}": {cause}'


def _may_be_provided(spec: JsonObject, program: str) -> bool:
    """Return whether a program's name comes from a variable, or its file may be in a volume."""
    if "$(" in program:
        return True
    mounts = [posixpath.normpath(f"/{mount['mountPath'].lstrip('/')}") for mount in spec.get("volumeMounts") or ()]
    if "/" in program:
        directories = [spec.get("workingDir") or "/"]
    else:
        paths = (variable.get("value") or "" for variable in spec.get("env") or () if variable["name"] == "PATH")
        directories = next(paths, DEFAULT_PATH).split(":")
    candidates = [posixpath.normpath(posixpath.join(directory, program)) for directory in directories]
    return any(f"{path}/".startswith(f"{mount}/") for path in candidates for mount in mounts)
