"""Utilities for processes, users and the environment."""

from functools import partial
from math import inf

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system import loader
from kube32_sim.shell.system.image import AccountKind, Identity
from kube32_sim.shell.system.mounts import UNKNOWN_DIRECTORY
from kube32_sim.shell.system.permissions import UNKNOWN_USER
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.signals import KILLED, SIGINT, SIGKILL, SIGNALS, SIGQUIT, SIGTERM
from kube32_sim.shell.system.streams import Device
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.buffers import Reader
from kube32_sim.shell.utilities.options import parse_count, parse_duration, parse_options, reject, require

_PLAIN_PUNCTUATION = str.maketrans("", "", " /_-")
_TIMEOUT_NAMES = {"signal": "s", "kill-after": "k"}
_TIMED_OUT = 124
_XARGS_FAILED = 123
# Every implementation of xargs fits this much input into one command. They differ in where they split more.
_XARGS_BYTES = 30_000


def parse_signal(text: str) -> int:
    number = int(text) if is_digits(text) else SIGNALS.get(text.removeprefix("SIG"))
    if number is None or number not in SIGNALS.values():
        raise unsupported(f"the signal {quote(text)}")
    return number


async def kill(process: Process, arguments: list[str]) -> int:
    name, operands = "TERM", arguments
    if arguments[:1] == ["-s"] and len(arguments) > 1:
        name, operands = arguments[1], arguments[2:]
    elif arguments and arguments[0].startswith("-"):
        name, operands = arguments[0][1:], arguments[1:]
    number = 0 if name == "0" else parse_signal(name)
    if not operands or not all(is_digits(operand) and int(operand) for operand in operands):
        raise unsupported(f"kill {quote(' '.join(arguments))}")
    failures = 0
    for operand in operands:
        await process.meter.step(1 + len(process.kernel.processes) // 16)
        if not process.kernel.send_signal(number, int(operand)):
            await process.report(f"can't kill pid {operand}: No such process")
            failures += 1
    if failures and len(operands) > 1:
        raise unsupported("the exit code of kill when it fails for one of several processes")
    return failures


async def pgrep(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "fu:")
    container = process.kernel.container
    is_plain_text = len(operands) == 1 and operands[0].translate(_PLAIN_PUNCTUATION).isalnum()
    # All processes run as the container's user, so `-u` with that ID changes nothing. Many images lack pgrep, so it is
    # simulated only where the image's programs are known.
    selects_all_users = "u" not in options or options["u"] == format_identity(container.user.uid)
    if "f" not in options or not is_plain_text or not selects_all_users or container.image.programs is None:
        raise reject(process, arguments)
    await process.meter.step(len(process.kernel.processes))
    pids = process.kernel.find_processes(operands[0])
    await process.write("".join(f"{pid}\n" for pid in pids))
    return 0 if pids else 1


async def sleep(process: Process, arguments: list[str]) -> int:
    if not arguments:
        await process.report("missing operand")
        return 1
    process.meter.charge(len(arguments) // 8)
    await process.sleep(sum(inf if word in ("inf", "infinity") else parse_duration(word) for word in arguments))
    return 0


async def timeout(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "s:k:", gnu_names=_TIMEOUT_NAMES, stops_at_operand=True)
    if len(operands) < 2:
        raise reject(process, arguments)
    number = parse_signal(options.get("s", "TERM"))
    seconds = parse_duration(operands[0])
    kill_after = parse_duration(options.get("k", "0"))
    if not seconds or seconds != int(seconds) or kill_after != int(kill_after):
        require(process, "a timeout of 0 or with a fraction", "gnu")
    deadline = process.meter.now + (seconds or inf)
    if process.toolset != "busybox":
        return await _supervise(process, operands[1:], deadline, number, kill_after or inf)

    # BusyBox's `timeout` replaces itself with the command, and leaves a background process to send the signals. So if
    # `timeout` was process 1, the command is too, and ignores them.
    async def watch(watcher: Process) -> int:
        for time, signal in [(deadline, number), *([(deadline + kill_after, SIGKILL)] if kill_after else [])]:
            while process.status is None and watcher.meter.now < time:
                await watcher.suspend(watcher.kernel.process_exit, time)
            process.signal(signal)
        return 0

    process.kernel.start(watch, {}, process).is_background = True
    return await loader.execute(process, operands[1:])


async def _supervise(process: Process, command: list[str], deadline: float, number: int, kill_after: float) -> int:
    """Run a command as GNU's timeout does, which signals the whole process group and forwards signals to it.

    It sends the signal `number` at the Unix time `deadline`, and SIGKILL `kill_after` seconds after the first signal.
    """
    process.group = process
    child = process.spawn(lambda child: loader.execute(child, command))
    process.caught = frozenset({SIGNALS["HUP"], SIGINT, SIGQUIT, SIGTERM})
    timeout_signal = None
    while child.status is None:
        if not process.pending and process.meter.now < deadline:
            await process.suspend(deadline=deadline)
            continue
        require(process, "the effect of a timeout or signal", "gnu")
        if process.pending:
            sent = process.pending.pop(0)
        else:
            sent = timeout_signal = number
            deadline = inf
        if kill_after < inf:
            deadline = process.meter.now + kill_after
            number = SIGKILL
            kill_after = inf
        for member in tuple(process.kernel.processes):
            if member.group is process and member is not process:
                member.signal(sent)
    if timeout_signal is None:
        return child.status
    return KILLED + SIGKILL if timeout_signal == SIGKILL else _TIMED_OUT


async def env(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "iu:", stops_at_operand=True)
    if operands[:1] == ["-"]:
        raise reject(process, arguments)
    process.meter.charge(len(process.environment) // 256)
    environment = {} if "i" in options else dict(process.environment)
    process.is_environment_complete |= "i" in options
    for _, name in options.sequence:
        environment.pop(name, None)
    count = next((position for position, word in enumerate(operands) if "=" not in word), len(operands))
    environment.update(word.partition("=")[::2] for word in operands[:count])
    process.environment = environment
    return await loader.execute(process, operands[count:]) if operands[count:] else await printenv(process, [])


async def printenv(process: Process, arguments: list[str]) -> int:
    _, names = parse_options(process, arguments)
    environment = process.environment
    status = 0
    if not process.is_environment_complete and not (names and all(name in environment for name in names)):
        missing = next((name for name in names if name not in environment), None)
        clause = "the image sets no variables" if missing is None else f"the variable {redact(missing[:80])} is empty"
        process.kernel.assumptions.add("variable", clause)
    for name in names or environment:
        await process.meter.step()
        if name not in environment:
            status = 1
        elif environment[name] is None:
            raise NotSimulated(f"it reads the variable {name}, whose value is unknown")
        else:
            await process.write(f"{environment[name]}\n" if names else f"{name}={environment[name]}\n")
    return status


async def print_logical_directory(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "LP", program="pwd")
    directory = process.files.directory
    if directory.startswith(UNKNOWN_DIRECTORY):
        raise NotSimulated("it needs the image's working directory, which is unknown")
    if operands or len(options) > 1:
        raise unsupported("pwd with these arguments")
    await process.write(((await process.files.stat(directory)).path if "P" in options else directory) + "\n")
    return 0


async def pwd(process: Process, arguments: list[str]) -> int:
    return await print_logical_directory(process, arguments or ["-P"])


def format_identity(identity: Identity) -> str:
    """Return a user or group ID as text. Raise NotSimulated if only the image knows it."""
    if isinstance(identity, str):
        raise NotSimulated(f"it needs a user or group ID, and {UNKNOWN_USER}")
    return str(identity)


def format_account(process: Process, kind: AccountKind, identity: Identity, *, allows_number: bool = False) -> str:
    """Return the name of a user or group, or raise NotSimulated. `allows_number` gives an ID that has no name as is."""
    number = format_identity(identity)
    name = process.kernel.container.image.find_name(kind, identity)
    if name is None or not (name or allows_number):
        raise NotSimulated(f"it needs the name for the ID {redact(number)}, which is unknown")
    return name or number


async def print_identity(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "ugGn")
    if operands or len(options.keys() - {"n"}) != bool(options):
        raise reject(process, arguments)
    if not options:
        await process.write(_describe_user(process) + "\n")
        return 0
    user = process.kernel.container.user
    kind: AccountKind = "user" if "u" in options else "group"
    identities = [user.uid] if "u" in options else [user.gid] if "g" in options else [user.gid, *user.groups]
    words = [format_account(process, kind, each) if "n" in options else format_identity(each) for each in identities]
    if "G" in options and process.kernel.container.image.programs is None:
        _assume_no_accounts(process)
    await process.write(" ".join(dict.fromkeys(words)) + "\n")
    return 0


def _describe_user(process: Process) -> str:
    """Return the output of plain `id`. Where the image's accounts are unknown, assume that it has none."""
    user = process.kernel.container.user
    image = process.kernel.container.image

    def describe(kind: AccountKind, identity: Identity) -> str:
        number = format_identity(identity)
        name = image.find_name(kind, identity)
        if name is None or image.programs is None:
            _assume_no_accounts(process)
        return f"{number}({name})" if name else number

    described_user = describe("user", user.uid)
    gid = user.gid if isinstance(user.gid, int) else 0  # A container runtime gives a user without an account group 0.
    groups = list(dict.fromkeys([gid, *map(int, map(format_identity, user.groups))]))
    if process.toolset == "busybox":  # GNU's version lists the primary group first, and BusyBox does not.
        groups.sort()
    listed = ",".join(describe("group", group) for group in groups)
    return f"uid={described_user} gid={describe('group', gid)} groups={listed}"


def _assume_no_accounts(process: Process) -> None:
    uid = format_identity(process.kernel.container.user.uid)
    process.kernel.assumptions.add("account", f"the image has no other names or groups for the user {uid}")


async def whoami(process: Process, arguments: list[str]) -> int:
    if arguments:
        raise reject(process, arguments)
    return await print_identity(process, ["-un"])


async def hostname(process: Process, arguments: list[str]) -> int:
    name = process.kernel.container.hostname
    if arguments not in ([], ["-s"]) or name is None:
        raise reject(process, arguments)
    await process.write((name.partition(".")[0] if arguments else name) + "\n")
    return 0


async def which(process: Process, arguments: list[str]) -> int:
    if len(arguments) != 1 or arguments[0].startswith("-") or process.kernel.container.image.programs is None:
        raise reject(process, arguments)
    try:
        executable = await loader.find_executable(process, arguments[0], process.environment.get("PATH"))
    except OSError:
        return 1
    await process.write(executable.path + "\n")
    return 0


async def sync(process: Process, arguments: list[str]) -> int:
    if arguments:
        raise reject(process, arguments)
    return 0


async def xargs(process: Process, arguments: list[str]) -> int:
    options, command = parse_options(process, arguments, "rn:I:", stops_at_operand=True)
    command = command or ["echo"]
    text = await Reader(process, process.get_stream(0), "-").read_all()
    size = parse_count(process, options.get("n", str(_XARGS_BYTES)))
    if len(text) > _XARGS_BYTES or not size or any(character in text for character in "'\"\\\0\v\f\r"):
        raise unsupported("xargs with quotes or with much input")
    if "I" in options:
        marker = options["I"]
        if "n" in options or not marker or marker in command[0] or sum(map(len, command)) > 256:
            raise reject(process, arguments)
        lines = filter(None, (line.lstrip(" \t") for line in text.split("\n")))
        commands = ([word.replace(marker, line) for word in command] for line in lines)
    else:
        words = [word for word in text.replace("\t", " ").replace("\n", " ").split(" ") if word]
        starts = range(0, len(words) or int("r" not in options), size)
        commands = (command + words[start : start + size] for start in starts)
    result = 0
    for invocation in commands:
        await process.meter.step(1 + len(invocation) // 16)
        status = await process.wait_for(process.spawn(partial(loader.execute, arguments=invocation), {0: Device()}))
        if status > _XARGS_FAILED:
            raise unsupported(f"the exit code {status} under xargs")
        result = _XARGS_FAILED if status else result
    return result
