"""Render the cluster cache as a plain table or a full screen.

Names and messages are untrusted, so control characters in them are escaped.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from kube32_sim.apimachinery.util.terminal import escape_unprintable, format_table
from kube32_sim.cli.top.cache import CPU, MEMORY, PINS, ClusterCache, NodeRow, PendingPod, TableLayout

KEY_HELP = "q quit   s sort   arrows, page keys scroll"
WIDE_LAYOUT_WIDTH, NARROW_LAYOUT_WIDTH = 110, 56  # minimum widths for the KIND column and for all resources
MAX_BAR_WIDTH, MIN_BAR_WIDTH, AMOUNT_WIDTH, COLUMN_GAP = 10, 3, 7, 2  # in characters
CRITICAL_USAGE = 0.9
WARNING_USAGE = 0.75
MAX_PENDING = 5


@dataclass(frozen=True, slots=True)
class Viewport:
    """The terminal size and display state.

    Attributes:
        offset: Number of rows scrolled off the top.
        clock: The formatted cluster time.
        error: The reason why the data may be stale, or "".
        ascii: Draw bars with ASCII characters only.
    """

    width: int
    height: int
    sort: str = "name"
    offset: int = 0
    clock: str = ""
    error: str = ""
    ascii: bool = False


def format_amount(resource: str, value: int) -> str:
    """Format a resource amount, such as `240Ki`, `500m` or `30`."""
    if resource == CPU:
        return f"{value}m" if value % 1000 else str(value // 1000)
    if resource == PINS:
        return str(value)
    sign = "-" if value < 0 else ""
    scaled = float(abs(value))
    for unit in ("", "Ki", "Mi"):
        if scaled < 1024:
            return f"{sign}{round(scaled, 1 if scaled < 10 else 0):g}{unit}"
        scaled /= 1024
    return f"{sign}{round(scaled, 1 if scaled < 10 else 0):g}Gi"


def render_plain(cache: ClusterCache, sort: str) -> str:
    """Render the nodes and the pending pods as kubectl-style tables."""
    nodes = cache.build_node_rows(sort)
    layout = cache.select_layout()
    titles = [title + suffix for title in layout.titles.values() for suffix in ("-FREE", "%")]
    header = [layout.noun.upper(), "STATUS", *titles, "PODS"]
    lines = format_table([header, *(_format_plain_row(node, layout) for node in nodes)]) if nodes else ["No nodes."]
    pending = cache.list_pending_pods()
    if pending:
        rows = [["PENDING", "MESSAGE"], *([entry.pod, entry.message] for entry in pending)]
        lines += ["", *format_table(rows)]
    return "".join(f"{line}\n" for line in lines)


def _format_plain_row(node: NodeRow, layout: TableLayout) -> list[str]:
    cells = [node.name, node.status]
    for resource in layout.titles:
        if resource in node.capacity:
            cells += [format_amount(resource, node.free[resource]), f"{node.compute_used_fraction(resource):.0%}"]
        else:
            cells += ["-", "-"]
    return [*cells, f"{node.running}/{node.pods}"]


def count_visible_rows(view: Viewport, pending: int) -> int:
    """Return how many node rows fit besides the header, the pending pods and the footer."""
    return max(1, view.height - 4 - _compute_pending_height(view, pending))


def _compute_pending_height(view: Viewport, pending: int) -> int:
    """Return the number of lines for the pending pods section, or 0 if it is empty or does not fit.

    The section takes at most half of the lines between the header and the footer.
    """
    needed = min(pending, MAX_PENDING) + (pending > 0) + (pending > MAX_PENDING)
    lines = min(needed, (view.height - 4) // 2)
    return lines if lines > 1 else 0


def render_screen(cache: ClusterCache, view: Viewport) -> RenderableType:
    """Render a view that exactly fills the terminal."""
    nodes = cache.build_node_rows(view.sort)
    pending = cache.list_pending_pods()
    lines = count_visible_rows(view, len(pending))
    visible = nodes[view.offset : view.offset + lines]
    parts: list[RenderableType] = [
        _render_summary(nodes, cache, view),
        _render_table(visible, cache.select_layout(), view),
    ]
    parts += [Text("")] * (lines - len(visible))
    parts += _render_pending(pending, _compute_pending_height(view, len(pending)))
    position = f"{view.offset + 1}-{view.offset + len(visible)} of {len(nodes)}   " if len(visible) < len(nodes) else ""
    parts.append(_render_line(f"{position}sorted by {view.sort}   {KEY_HELP}", "dim"))
    return Group(*parts)


def _render_line(text: str, style: str = "") -> Text:
    return Text(escape_unprintable(text), style=style, no_wrap=True, overflow="ellipsis")


def _render_summary(nodes: Sequence[NodeRow], cache: ClusterCache, view: Viewport) -> Group:
    ready = sum(node.status.startswith("Ready") for node in nodes)
    running, pods = cache.count_pods()
    pending = len(cache.list_pending_pods())
    line = Text(no_wrap=True, overflow="ellipsis")
    line.append("kube32-sim", style="bold").append(f"   {cache.select_layout().noun}s ").append(
        f"{ready}/{len(nodes)}", _get_alert_style(ready < len(nodes))
    )
    line.append("   pods ").append(f"{running}/{pods}").append("   pending ").append(
        str(pending), _get_alert_style(pending > 0)
    )
    if view.clock:
        line.append(f"   {view.clock}", style="dim")
    return Group(line, _render_line(view.error, "bold red") if view.error else Text(""))


def _get_alert_style(alert: bool) -> str:
    return "bold red" if alert else "bold"


def _render_table(nodes: Sequence[NodeRow], layout: TableLayout, view: Viewport) -> Table:
    table = Table(box=None, padding=(0, COLUMN_GAP, 0, 0), expand=False, header_style="bold", show_edge=False)
    resources = tuple(layout.titles) if view.width >= NARROW_LAYOUT_WIDTH else (MEMORY,)
    columns: list[tuple[str, Callable[[NodeRow], Text]]] = [(layout.noun.upper(), lambda node: _render_line(node.name))]
    columns.append(("STATUS", lambda node: _render_line(node.status, "" if node.is_ready else "yellow")))
    length = _compute_bar_width(nodes, view, len(resources))
    columns += [
        (layout.titles[resource], _build_gauge_renderer(resource, length, view.ascii)) for resource in resources
    ]
    columns.append(("PODS", lambda node: Text(f"{node.running}/{node.pods}")))
    if view.width >= WIDE_LAYOUT_WIDTH:
        columns.append(("KIND", lambda node: _render_line(node.kind, "dim")))
    for title, _ in columns:
        table.add_column(title, no_wrap=True, overflow="ellipsis", ratio=None)
    for node in nodes:
        table.add_row(*(render_cell(node) for _, render_cell in columns))
    return table


def _compute_bar_width(nodes: Sequence[NodeRow], view: Viewport, count: int) -> int:
    """Return the width left for each of `count` usage bars, or 0 if the bars do not fit."""
    columns: list[Callable[[NodeRow], str]] = [lambda node: node.name, lambda node: node.status]
    if view.width >= WIDE_LAYOUT_WIDTH:
        columns.append(lambda node: node.kind)
    text_width = sum(max((len(text(node)) for node in nodes), default=0) + COLUMN_GAP for text in columns)
    available = view.width - text_width - len("10/10") - COLUMN_GAP - count * (AMOUNT_WIDTH + COLUMN_GAP)
    length = min(MAX_BAR_WIDTH, available // count)
    return length if length >= MIN_BAR_WIDTH else 0


def _build_gauge_renderer(resource: str, length: int, ascii_only: bool) -> Callable[[NodeRow], Text]:
    """Return a function that renders a node's usage bar and free amount for a resource."""
    full, empty = ("#", ".") if ascii_only else ("■", "·")

    def render_cell(node: NodeRow) -> Text:
        if resource not in node.capacity:
            return Text("-", style="dim")
        used = node.compute_used_fraction(resource)
        style = "red" if used >= CRITICAL_USAGE else "yellow" if used >= WARNING_USAGE else "green"
        marks = min(length, round(used * length) or (used > 0))
        text = Text(full * marks, style=style).append(empty * (length - marks), style="dim")
        return text.append((" " if length else "") + format_amount(resource, node.free[resource]), style="")

    return render_cell


def _render_pending(pending: Sequence[PendingPod], lines: int) -> list[RenderableType]:
    if not lines:
        return []
    visible = len(pending) if len(pending) < lines else lines - 1 - (lines > 2)
    parts: list[RenderableType] = [_render_line(f"PENDING {len(pending)}", "bold")]
    for entry in pending[:visible]:
        text = Text(no_wrap=True, overflow="ellipsis").append(escape_unprintable(entry.pod), style="yellow")
        parts.append(text.append(f"  {escape_unprintable(entry.message)}"))
    if 2 < lines <= len(pending):
        parts.append(_render_line(f"and {len(pending) - visible} more", "dim"))
    return parts
