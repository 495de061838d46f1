"""A shell's variables, with their attributes and local scopes."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.system.limits import BYTES_PER_STEP, check_size
from kube32_sim.shell.system.processes import Process

_ENTRY_BYTES = 100
_ENTRIES_PER_STEP = 16


@dataclass(slots=True)
class Variable:
    """A variable. Its value is None if it is known to be unset, and an array's items are in ascending order."""

    value: str | dict[int, str] | None = None
    is_exported: bool = False
    is_read_only: bool = False
    is_unknown: bool = False

    def measure(self) -> int:
        if isinstance(self.value, dict):
            return _ENTRY_BYTES * (1 + len(self.value)) + sum(map(len, self.value.values()))
        return _ENTRY_BYTES + len(self.value or "")

    def copy(self) -> Variable:
        value = self.value.copy() if isinstance(self.value, dict) else self.value
        return Variable(value, self.is_exported, self.is_read_only, self.is_unknown)


class Variables:
    """The variables of one shell process. `find` gives None for one that was never inherited, set or unset."""

    def __init__(self, process: Process, environment: Mapping[str, str | None]) -> None:
        self._process = process
        # The inherited environment is shared with other processes, so it is never modified. A variable is copied to
        # `_changed` when it is first changed.
        self._inherited = environment
        self._changed: dict[str, Variable] = {}
        # Each scope maps its local variables to the entries of `_changed` that they hide, which `pop_scope` restores.
        self._scopes: list[dict[str, Variable | None]] = []
        self._size = 0
        self._environment: Mapping[str, str | None] | None = environment
        self._written_names: list[str] | None = None
        self.exports_all = False

    def copy(self, process: Process) -> Variables:
        """Return the variables for a subshell."""
        process.meter.charge(len(self._changed) // _ENTRIES_PER_STEP + self._size // BYTES_PER_STEP)
        variables = Variables(process, self._inherited)
        variables._allocate(self._size)
        variables._changed = {name: variable.copy() for name, variable in self._changed.items()}
        # The hidden variables can be shared. A subshell exits before it returns from the enclosing functions, so it
        # never restores or changes them.
        variables._scopes = [scope.copy() for scope in self._scopes]
        variables._environment = self._environment
        variables.exports_all = self.exports_all
        return variables

    def copy_changed(self) -> dict[str, Variable]:
        """Return the current state of the variables that this shell has set."""
        self._process.meter.charge(self._size // BYTES_PER_STEP)
        return {name: variable.copy() for name, variable in self._changed.items()}

    def find(self, name: str) -> Variable | None:
        """Return a variable, which the caller must not change. Raise NotSimulated if its value is unknown."""
        variable = self._changed.get(name) or self._inherit(name)
        if variable is not None and variable.is_unknown:
            raise NotSimulated(f"it reads the variable {name}, whose value is unknown")
        return variable

    def get_text(self, name: str) -> str | None:
        variable = self.find(name)
        value = variable.value if variable else None
        return value.get(0) if isinstance(value, dict) else value

    def assign(self, name: str, text: str, index: int | None = None) -> None:
        check_size(len(text))
        variable = self._prepare_write(name)
        if index is None and not isinstance(variable.value, dict):
            self._allocate(len(text) - len(variable.value or ""))
            variable.value = text
            return
        if not isinstance(variable.value, dict):
            self.assign_array(name, {} if variable.value is None else {0: variable.value})
        items = variable.value
        assert isinstance(items, dict)
        index = resolve_index(items, index or 0)
        self._allocate(len(text) - len(items[index]) if index in items else _ENTRY_BYTES + len(text))
        is_out_of_order = index not in items and index < next(reversed(items), 0)
        items[index] = text
        if is_out_of_order:
            self._process.meter.charge(len(items) // _ENTRIES_PER_STEP)
            variable.value = dict(sorted(items.items()))

    def assign_array(self, name: str, items: dict[int, str] | None) -> None:
        variable = self._prepare_write(name)
        size = variable.measure()
        variable.value = items
        self._process.meter.charge(len(items or ()) // _ENTRIES_PER_STEP)
        self._allocate(variable.measure() - size)

    def unset(self, name: str, index: int | None = None) -> None:
        variable = self._prepare_write(name)
        if index is None:
            if any(name in scope for scope in self._scopes[:-1]):
                raise unsupported("unsetting a local variable of another function")
            self.assign_array(name, None)
            variable.is_exported = False
        elif isinstance(variable.value, dict):
            removed = variable.value.pop(resolve_index(variable.value, index), None)
            self._allocate(0 if removed is None else -_ENTRY_BYTES - len(removed))
        else:
            raise unsupported("unsetting an element of a variable that is not an array")

    def export(self, name: str) -> None:
        self._own(name).is_exported = True
        self._environment = None

    def make_unknown(self, name: str) -> None:
        self.assign_array(name, None)
        self._own(name).is_unknown = True

    @contextmanager
    def make_writes_unknown(self) -> Iterator[None]:
        """Make the variables that are written in this context unknown when it ends."""
        names = self._written_names = []
        try:
            yield
        finally:
            self._written_names = None
            for name in names:
                self.make_unknown(name)

    def make_read_only(self, name: str) -> None:
        self._own(name).is_read_only = True

    def push_scope(self) -> None:
        self._scopes.append({})

    def make_local(self, name: str) -> bool:
        """Restore a variable when the innermost scope ends. Return False if it already is local to that scope."""
        if name in self._scopes[-1]:
            return False
        hidden = self._scopes[-1][name] = self._changed.get(name)
        if hidden is not None:
            size = hidden.measure()
            self._process.meter.charge(size // BYTES_PER_STEP)
            self._allocate(size)
            self._changed[name] = hidden.copy()
        return True

    def pop_scope(self) -> None:
        for name, hidden in self._scopes.pop().items():
            if local := self._changed.pop(name, None):
                self._allocate(-local.measure())
            if hidden is not None:
                self._changed[name] = hidden
            self._environment = None

    def build_environment(self) -> Mapping[str, str | None]:
        """Return the exported variables, of which those with the value None are unknown."""
        if self._environment is None:
            self._process.meter.charge((len(self._inherited) + len(self._changed)) // _ENTRIES_PER_STEP)
            environment = dict(self._inherited)
            for name, variable in self._changed.items():
                if variable.is_exported and isinstance(variable.value, str):
                    environment[name] = variable.value
                elif variable.is_exported and variable.is_unknown:
                    environment[name] = None
                else:
                    environment.pop(name, None)
            self._environment = environment
        return self._environment

    def _inherit(self, name: str) -> Variable | None:
        if name not in self._inherited:
            return None
        value = self._inherited[name]
        return Variable(value, is_exported=True, is_unknown=value is None)

    def _own(self, name: str) -> Variable:
        variable = self._changed.get(name)
        if variable is None:
            variable = self._changed[name] = self._inherit(name) or Variable()
            self._allocate(variable.measure())
            self._process.allocate(len(name))
        return variable

    def _prepare_write(self, name: str) -> Variable:
        variable = self._own(name)
        if variable.is_read_only:
            raise unsupported(f"changing the read-only variable {quote(name)}")
        if self._written_names is not None:
            self._written_names.append(name)
        variable.is_unknown = False
        variable.is_exported |= self.exports_all
        if variable.is_exported:
            self._environment = None
        return variable

    def _allocate(self, size: int) -> None:
        self._size += size
        self._process.allocate(size)


def resolve_index(items: dict[int, str], index: int) -> int:
    """Return the index that a negative one counts back to."""
    if index < 0:
        index += next(reversed(items), -1) + 1
    if index < 0:
        raise unsupported("an array index before the first element")
    return index
