"""What `top` shows, as text of some width.  Pure: a picture in, a table or a screen out.

Names and messages come from outside: they stay on their line, and command no terminal.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from kube32_sim.apimachinery.util.terminal import escape_unprintable, format_table
from kube32_sim.cli.top.cache import DISPLAYED_RESOURCES, MEMORY, PINS, PSRAM, ClusterCache, NodeRow, PendingPod

TITLES = {MEMORY: "HEAP", PSRAM: "PSRAM", PINS: "PINS"}
KEY_HELP = "q quit   s sort   arrows, page keys scroll"
WIDE_LAYOUT_WIDTH, NARROW_LAYOUT_WIDTH = 110, 56
"""Columns from which kinds and all resources have room."""
MAX_BAR_WIDTH, MIN_BAR_WIDTH, AMOUNT_WIDTH, COLUMN_GAP = 10, 3, 7, 2
"""Characters of a bar, of what is written beside it, and between two columns."""
CRITICAL_USAGE, WARNING_USAGE = 0.9, 0.75
MAX_PENDING = 5


@dataclass(frozen=True, slots=True)
class Viewport:
    """How it is looked at.  offset: how many boards are above the first line.  ascii: no other characters.

    clock: what time it is, in words.  error: what keeps the picture from being true; "" while nothing does.
    """

    width: int
    height: int
    sort: str = "name"
    offset: int = 0
    clock: str = ""
    error: str = ""
    ascii: bool = False


def format_amount(resource: str, value: int) -> str:
    """`240Ki`, `8Mi`, `30`."""
    if resource == PINS:
        return str(value)
    sign, left = ("-" if value < 0 else ""), float(abs(value))
    for unit in ("", "Ki", "Mi"):
        if left < 1024:
            return f"{sign}{round(left, 1 if left < 10 else 0):g}{unit}"
        left /= 1024
    return f"{sign}{round(left, 1 if left < 10 else 0):g}Gi"


# one table, for pipes and files


def render_plain(cache: ClusterCache, sort: str) -> str:
    """As kubectl prints tables: the boards, and below them the pods that wait."""
    boards = cache.node_rows(sort)
    head = ["BOARD", "STATUS", "HEAP-FREE", "HEAP%", "PSRAM-FREE", "PSRAM%", "PINS-FREE", "PINS%", "PODS"]
    lines = format_table([head, *map(_plain_row, boards)]) if boards else ["No boards."]
    pending = cache.pending()
    if pending:
        rows = [["PENDING", "MESSAGE"], *([one.pod, one.message] for one in pending)]
        lines += ["", *format_table(rows)]
    return "".join(f"{line}\n" for line in lines)


def _plain_row(board: NodeRow) -> list[str]:
    cells = [board.name, board.status]
    for resource in DISPLAYED_RESOURCES:
        if resource in board.capacity:
            cells += [format_amount(resource, board.free[resource]), f"{board.used(resource):.0%}"]
        else:
            cells += ["-", "-"]
    return [*cells, f"{board.running}/{board.pods}"]


# a screen


def visible_rows(view: Viewport, pending: int) -> int:
    """How many boards there are lines for: beside the head, the pods that wait, and the foot."""
    return max(1, view.height - 4 - _pending_height(view, pending))


def _pending_height(view: Viewport, pending: int) -> int:
    """Of the pods that wait, with their title: half of what there is at most, and none where that is too little."""
    wanted = min(pending, MAX_PENDING) + (pending > 0) + (pending > MAX_PENDING)
    lines = min(wanted, (view.height - 4) // 2)
    return lines if lines > 1 else 0


def render_screen(cache: ClusterCache, view: Viewport) -> RenderableType:
    """All of a terminal, and no line more."""
    boards, pending = cache.node_rows(view.sort), cache.pending()
    lines = visible_rows(view, len(pending))
    shown = boards[view.offset : view.offset + lines]
    parts: list[RenderableType] = [_render_summary(boards, cache, view), _render_table(shown, view)]
    parts += [Text("")] * (lines - len(shown))
    parts += _render_pending(pending, _pending_height(view, len(pending)))
    hidden = f"{view.offset + 1}-{view.offset + len(shown)} of {len(boards)}   " if len(shown) < len(boards) else ""
    parts.append(_line(f"{hidden}sorted by {view.sort}   {KEY_HELP}", "dim"))
    return Group(*parts)


def _line(text: str, style: str = "") -> Text:
    return Text(escape_unprintable(text), style=style, no_wrap=True, overflow="ellipsis")


def _render_summary(boards: Sequence[NodeRow], cache: ClusterCache, view: Viewport) -> Group:
    ready = sum(board.status.startswith("Ready") for board in boards)
    running, pods = cache.pods()
    pending = len(cache.pending())
    line = Text(no_wrap=True, overflow="ellipsis")
    line.append("kube32-sim", style="bold").append("   boards ").append(
        f"{ready}/{len(boards)}", _alert_style(ready < len(boards))
    )
    line.append("   pods ").append(f"{running}/{pods}").append("   pending ").append(
        str(pending), _alert_style(pending > 0)
    )
    if view.clock:
        line.append(f"   {view.clock}", style="dim")
    return Group(line, _line(view.error, "bold red") if view.error else Text(""))


def _alert_style(wrong: bool) -> str:
    return "bold red" if wrong else "bold"


def _render_table(boards: Sequence[NodeRow], view: Viewport) -> Table:
    table = Table(box=None, padding=(0, COLUMN_GAP, 0, 0), expand=False, header_style="bold", show_edge=False)
    shown = DISPLAYED_RESOURCES if view.width >= NARROW_LAYOUT_WIDTH else (MEMORY,)
    columns: list[tuple[str, Callable[[NodeRow], Text]]] = [("BOARD", lambda board: _line(board.name))]
    columns.append(("STATUS", lambda board: _line(board.status, "" if board.ready else "yellow")))
    length = _bar_width(boards, view, len(shown))
    columns += [(TITLES[resource], _gauge_renderer(resource, length, view.ascii)) for resource in shown]
    columns.append(("PODS", lambda board: Text(f"{board.running}/{board.pods}")))
    if view.width >= WIDE_LAYOUT_WIDTH:
        columns.append(("KIND", lambda board: _line(board.kind, "dim")))
    for title, _ in columns:
        table.add_column(title, no_wrap=True, overflow="ellipsis", ratio=None)
    for board in boards:
        table.add_row(*(cell(board) for _, cell in columns))
    return table


def _bar_width(boards: Sequence[NodeRow], view: Viewport, count: int) -> int:
    """What all else leaves them; 0 where that is too little."""
    columns: list[Callable[[NodeRow], str]] = [lambda board: board.name, lambda board: board.status]
    if view.width >= WIDE_LAYOUT_WIDTH:
        columns.append(lambda board: board.kind)
    taken = sum(max((len(text(board)) for board in boards), default=0) + COLUMN_GAP for text in columns)
    left = view.width - taken - len("10/10") - COLUMN_GAP - count * (AMOUNT_WIDTH + COLUMN_GAP)
    length = min(MAX_BAR_WIDTH, left // count)
    return length if length >= MIN_BAR_WIDTH else 0


def _gauge_renderer(resource: str, length: int, ascii_only: bool) -> Callable[[NodeRow], Text]:
    """A bar of what is used, where there is room, and what is free."""
    full, empty = ("#", ".") if ascii_only else ("■", "·")

    def cell(board: NodeRow) -> Text:
        if resource not in board.capacity:
            return Text("-", style="dim")
        used = board.used(resource)
        style = "red" if used >= CRITICAL_USAGE else "yellow" if used >= WARNING_USAGE else "green"
        marks = min(length, round(used * length) or (used > 0))
        text = Text(full * marks, style=style).append(empty * (length - marks), style="dim")
        return text.append((" " if length else "") + format_amount(resource, board.free[resource]), style="")

    return cell


def _render_pending(pending: Sequence[PendingPod], lines: int) -> list[RenderableType]:
    if not lines:
        return []
    shown = len(pending) if len(pending) < lines else lines - 1 - (lines > 2)
    parts: list[RenderableType] = [_line(f"PENDING {len(pending)}", "bold")]
    for one in pending[:shown]:
        text = Text(no_wrap=True, overflow="ellipsis").append(escape_unprintable(one.pod), style="yellow")
        parts.append(text.append(f"  {escape_unprintable(one.message)}"))
    if 2 < lines <= len(pending):
        parts.append(_line(f"and {len(pending) - shown} more", "dim"))
    return parts
