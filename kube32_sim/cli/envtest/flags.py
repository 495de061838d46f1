"""Parse the command line of a Go program without knowing all of its flags."""

from collections.abc import Mapping, Sequence

from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.options import OptionError

ANY_VALUE = "*"


class Flags:
    """The flags on a command line. The `take` methods remove them, so that the unsupported ones remain.

    Args:
        program: The name that starts each warning.
        arguments: Each flag is `--name=value`, `--name value` or `--name`, which means true.

    Raises:
        OptionError: An argument belongs to no flag.
    """

    def __init__(self, program: str, arguments: Sequence[str]) -> None:
        self._program = program
        self._values: dict[str, list[str]] = {}
        remaining = [argument for argument in arguments if argument]  # envtest's templates can expand to nothing
        while remaining:
            argument = remaining.pop(0)
            if not argument.startswith("-"):
                raise OptionError(f'unexpected argument "{argument}"; only flags are accepted')
            name, equals, value = argument.lstrip("-").partition("=")
            if not equals:
                has_value = remaining and not remaining[0].startswith("-")
                value = remaining.pop(0) if has_value else "true"
            self._values.setdefault(name.replace("_", "-"), []).append(value)

    def take_all(self, name: str) -> list[str]:
        """Return every non-empty value of a flag that can be repeated."""
        return [value for value in self._values.pop(name, ()) if value]

    def take(self, name: str, default: str = "") -> str:
        """Return the last value of a flag."""
        values = self.take_all(name)
        return values[-1] if values else default

    def take_list(self, name: str) -> list[str]:
        """Return the items of a flag whose values are comma-separated lists."""
        return [item.strip() for value in self.take_all(name) for item in value.split(",") if item.strip()]

    def warn(self, message: str) -> None:
        print_stderr(f"{self._program} (kube32-sim): warning: {message}")

    def warn_about_remaining(self, harmless: Mapping[str, str]) -> None:
        """Warn about each remaining flag, unless `harmless` maps its name to its value or to `ANY_VALUE`."""
        for name, values in self._values.items():
            if harmless.get(name) not in (ANY_VALUE, values[-1]):
                self.warn(f"--{name} is not supported and has no effect")
