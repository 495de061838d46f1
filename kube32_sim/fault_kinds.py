"""The kinds of fault that users can inject into nodes, pods and API requests.

Each table is written as a type, so that one entry serves type checkers, validation and help. A `type` statement
would hide the entries from `get_args`. The command-line parser imports this module, so it must need only the standard
library.
"""

from collections.abc import Mapping
from typing import Annotated, Literal, NamedTuple, get_args


class FaultKind(NamedTuple):
    """The properties of a kind of fault.

    Attributes:
        parameter: The name of the value that can follow a colon, as in `slow:5s`, or "" if the fault takes none.
        default: The value if none is given.
        limits: The lowest and the highest value, for a fault of a node or pod. Those of a node are durations.
        needs_value: The parameter cannot be omitted.
        silences_node: The node cannot reach the API server. Only such faults also work with an external kubelet.
        needs_linux: The kubelet reports the fault in a node condition and ends pods, which a board does not do.
        needs_board: The fault is in kube32's firmware, which a Linux node does not have.
    """

    parameter: str = ""
    default: str = ""
    limits: tuple[str, ...] = ()
    needs_value: bool = False
    silences_node: bool = False
    needs_linux: bool = False
    needs_board: bool = False


NodeFaultName = (
    Annotated[Literal["partitioned"], FaultKind("DURATION", limits=("1s", "720h"), silences_node=True)]
    | Annotated[Literal["stopped"], FaultKind("DURATION", limits=("1s", "720h"), silences_node=True)]
    | Annotated[Literal["flapping"], FaultKind("PERIOD", default="20s", limits=("5s", "24h"), silences_node=True)]
    | Annotated[Literal["brownout"], FaultKind("INTERVAL", default="1m", limits=("10s", "24h"))]
    | Annotated[Literal["slow"], FaultKind("DELAY", default="5s", limits=("1ms", "1h"))]
    | Annotated[Literal["bad-firmware"], FaultKind(needs_board=True)]
    | Annotated[Literal["memory-pressure"], FaultKind(needs_linux=True)]
    | Annotated[Literal["disk-pressure"], FaultKind(needs_linux=True)]
    | Annotated[Literal["shutdown"], FaultKind(needs_linux=True)]
)

PodFaultName = (
    Annotated[Literal["crash"], FaultKind("CODE", default="1", limits=("0", "255"))]
    | Annotated[Literal["oom"], FaultKind()]
    | Annotated[Literal["evict"], FaultKind()]
)

ApiFaultName = (
    Annotated[Literal["conflict"], FaultKind()]
    | Annotated[Literal["reset"], FaultKind("AFTER")]
    | Annotated[Literal["lost-response"], FaultKind()]
    | Annotated[Literal["slow"], FaultKind("DELAY", default="1s")]
    | Annotated[Literal["outage"], FaultKind("DURATION", default="5s")]
    | Annotated[Literal["close"], FaultKind("AFTER", default="0s")]
    | Annotated[Literal["close-before"], FaultKind("EVENT", needs_value=True)]
    | Annotated[Literal["late"], FaultKind("DELAY", default="1s")]
    | Annotated[Literal["silent"], FaultKind("DURATION", default="1h")]
    | Annotated[Literal["expire"], FaultKind("SILENCE", default="1s")]
    | Annotated[Literal["expire-before"], FaultKind("EVENT", needs_value=True)]
)


def _index_by_name(table: object) -> dict[str, FaultKind]:
    return {get_args(literal)[0]: kind for literal, kind in map(get_args, get_args(table))}


NODE_FAULTS = _index_by_name(NodeFaultName)
POD_FAULTS = _index_by_name(PodFaultName)
API_FAULTS = _index_by_name(ApiFaultName)
LINUX_FAULT_KINDS = tuple(name for name, kind in NODE_FAULTS.items() if kind.needs_linux)
BOARD_FAULT_KINDS = tuple(name for name, kind in NODE_FAULTS.items() if kind.needs_board)
SILENCING_FAULT_KINDS = tuple(name for name, kind in NODE_FAULTS.items() if kind.silences_node)


def split_fault(text: str, kinds: Mapping[str, FaultKind]) -> tuple[str, str] | None:
    """Split a fault such as `slow:5s` into its name and its value, or else its default. The value is not checked.

    Return None if the name is unknown, or if a value is missing or not allowed.
    """
    name, colon, value = text.partition(":")
    if (kind := kinds.get(name)) is None:
        return None
    is_valid = kind.parameter and value if colon else not kind.needs_value
    return (name, value or kind.default) if is_valid else None


def format_fault_syntax(kinds: Mapping[str, FaultKind]) -> str:
    """List every way to write the faults, to follow the words "one of" in help and in errors."""
    forms = []
    for name, kind in kinds.items():
        if not kind.needs_value:
            forms.append(name)
        if kind.parameter:
            default = f", default {kind.default}" if kind.default else ""
            details = f" ({' to '.join(kind.limits)}{default})" if kind.limits else ""
            forms.append(f"{name}:{kind.parameter}{details}")
    return f"{', '.join(forms[:-1])} and {forms[-1]}"


NODE_FAULT_SYNTAX = format_fault_syntax(NODE_FAULTS)
POD_FAULT_SYNTAX = format_fault_syntax(POD_FAULTS)


def explain_invalid_node_fault(text: str, choices: str = NODE_FAULT_SYNTAX) -> str:
    """Return the allowed range if only the duration of an invalid node fault is wrong, or else list `choices`."""
    name = text.partition(":")[0]
    if (kind := NODE_FAULTS.get(name)) and kind.limits:
        return f"must have a duration from {' to '.join(kind.limits)}, as in {name}:{kind.default or '2m'}"
    return f"must be one of {choices}"
