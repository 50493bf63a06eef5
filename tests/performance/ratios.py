"""Draws a long list of ratios as SVG, with one thin bar for each."""

from bars import CHARACTER, LINE, MARGIN, frame, text

WIDTH = 720
ROW = 15
# Longer bars are cut, and end in an arrow.
LONGEST = 1.25
MARKS = (0.25, 0.5, 0.75, 1)
# The scale is repeated after so many rows, because the chart is higher than a screen.
ROWS_PER_SCALE = 40

STYLE = """
.row { font-size: 11px } .end { text-anchor: end } .middle { text-anchor: middle }
.mark { stroke: #818b98; stroke-opacity: 0.35 } .parity { stroke: #818b98 }
"""


def draw_ratios(title: str, note: str, ratios: dict[str, float], footer: str) -> str:
    # The labels have a smaller font than CHARACTER is for.
    left = MARGIN + 0.85 * CHARACTER * max(len(label) for label in ratios)
    unit = (WIDTH - MARGIN - left - 6 * CHARACTER) / LONGEST

    y = MARGIN + 2 * LINE
    parts = [text(MARGIN, y - LINE - 2, title, "title"), text(MARGIN, y, note, "note")]

    rows = sorted(ratios.items(), key=lambda item: item[1], reverse=True)
    for first in range(0, len(rows), ROWS_PER_SCALE):
        block = rows[first : first + ROWS_PER_SCALE]
        y += LINE + 5
        for mark in MARKS:
            x = left + unit * mark
            style = "parity" if mark == 1 else "mark"
            parts += [
                text(x, y, "1 (etcd)" if mark == 1 else f"{mark:g}", "note row middle"),
                f'<path class="{style}" d="M{x:.0f} {y + 4}v{ROW * len(block)}"/>',
            ]

        for label, ratio in block:
            y += ROW
            length = max(1, unit * min(ratio, LONGEST))
            figure = f"{ratio:.2f}" if ratio >= 0.01 else f"{ratio:.1g}"
            parts += [
                text(left - 6, y, label, "row end"),
                f'<rect class="oxetcd" x="{left:.0f}" y="{y - 9}" width="{length:.1f}" height="10"/>',
                text(left + length + 4, y, ("→ " if ratio > LONGEST else "") + figure, "row"),
            ]
    return frame(title, parts, footer, WIDTH, y, STYLE)
