"""Parse the pod annotations that assign pins to a board's buses and RMT channels."""

from kube32_sim.apis.kube32.peripherals import ROUTED_PERIPHERALS

_SYNTAX = {peripheral.format_annotation(): peripheral for peripheral in ROUTED_PERIPHERALS.values()}
_DIGITS = "0123456789"
_BLANKS = " \t"  # A board does not ignore other whitespace, such as the newline that ends a YAML block scalar.


def is_pin_annotation(name: str) -> bool:
    return name.rstrip(_DIGITS) in _SYNTAX


def describe_syntax(name: str) -> str:
    """Return the required part of a pin annotation's value, such as `sda=<pin>,scl=<pin>`."""
    return ",".join(f"{key}=<pin>" for key in _SYNTAX[name.rstrip(_DIGITS)].pins)


def parse_number(text: str) -> int | None:
    """Parse a decimal number of at most nine digits. Return None if it is invalid."""
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 9 else None


def parse_settings(text: str) -> list[tuple[str, str]]:
    """Split an annotation's value into names and values. Raise ValueError if an item lacks either."""
    items = (item.partition("=") for item in text.split(",") if item.strip(_BLANKS))
    settings = [(key.strip(_BLANKS).lower(), value.strip(_BLANKS)) for key, _, value in items]
    if not all(key and value for key, value in settings):
        raise ValueError("must be a list of NAME=VALUE")
    return settings


def read_pins(name: str, text: str) -> tuple[int, ...]:
    """Return the pins that an annotation assigns, or raise ValueError. Like the scheduler, check no other setting."""
    keys = _SYNTAX[name.rstrip(_DIGITS)].pins
    try:
        settings = dict(parse_settings(text))
    except ValueError:
        settings = {}
    pins = tuple(pin for key in keys if (pin := parse_number(settings.get(key, ""))) is not None)
    if len(pins) < len(keys):
        raise _build_syntax_error(name)
    return pins


def _build_syntax_error(name: str) -> ValueError:
    options = _SYNTAX[name.rstrip(_DIGITS)].options
    return ValueError(f"must be {describe_syntax(name)}, optionally with {' and '.join(options)}")


def parse_pins(name: str, text: str) -> tuple[int, ...]:
    """Return the pins that an annotation assigns. Raise ValueError with a remedy if a board would refuse the value."""
    syntax = _SYNTAX[name.rstrip(_DIGITS)]
    pins = read_pins(name, text)
    pairs = parse_settings(text)
    if len(dict(pairs)) < len(pairs):
        raise ValueError("must not repeat a setting")
    settings = {key: value for key, value in pairs if key not in syntax.pins}
    if not settings.keys() <= syntax.options.keys():
        raise _build_syntax_error(name)
    if len(set(pins)) < len(pins):
        raise ValueError(f"{' and '.join(syntax.pins)} must be different pins")
    for key, value in settings.items():
        valid = syntax.options[key]
        number = parse_number(value) or 0
        if not any(value == item if isinstance(item, str) else item[0] <= number <= item[1] for item in valid):
            choices = (item if isinstance(item, str) else f"between {item[0]} and {item[1]}" for item in valid)
            raise ValueError(f"{key} must be {' or '.join(choices)}")
    return pins
