"""Draw benchmark results as SVG charts for the documentation."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from matplotlib.axes import Axes

PROFILE_COLORS = {"kube32": "#e69f00", "kubernetes": "#0072b2"}
WIDTH_INCHES = 8.0


@contextmanager
def open_svg_chart(path: Path, *, panels: int = 1, height_inches: float = 3.5) -> Iterator[list[Axes]]:
    """Yield a row of panels to draw on, then save them to `path` below the legend of the first panel."""
    import matplotlib  # Importing it is slow, and most runs draw no chart.
    from matplotlib.figure import Figure

    figure = Figure(figsize=(WIDTH_INCHES, height_inches), layout="constrained")
    row = list(figure.subplots(1, panels, squeeze=False)[0])
    for axes in row:
        axes.spines[["top", "right"]].set_visible(False)
    yield row
    handles, labels = row[0].get_legend_handles_labels()
    figure.legend(handles, labels, loc="outside upper center", ncols=len(labels), frameon=False)
    # With a fixed salt and no date, the same results produce the same file.
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "kube32-sim"}):
        figure.savefig(path, format="svg", metadata={"Date": None})
