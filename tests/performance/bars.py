"""Draws groups of horizontal bars as SVG. Every bar starts at zero, on a linear scale."""

from dataclasses import dataclass
from html import escape

# A phone shows this width at nearly its full size.
WIDTH = 400
MARGIN = 12
LINE = 17
# A generous mean width of a character, because the reader's browser chooses the font.
CHARACTER = 7.4

# The chart has its own background, because a page's theme can differ from the browser's.
STYLE = """
text { font: 13px system-ui, sans-serif; fill: #1f2328 }
.title { font-size: 15px; font-weight: 600 } .label { font-weight: 600 } .note { fill: #59636e }
.card { fill: #fff; stroke: #d1d9e0 } .oxetcd { fill: #d9570d } .etcd { fill: #818b98 }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .note { fill: #9198a1 }
  .card { fill: #0d1117; stroke: #3d444d } .oxetcd { fill: #f0883e }
}
"""


@dataclass(frozen=True)
class Bar:
    server: str
    value: float
    text: str
    # What distinguishes several bars of one server in a group.
    suffix: str = ""


@dataclass(frozen=True)
class Chart:
    title: str
    subtitle: str
    groups: dict[str, list[Bar]]
    has_one_scale: bool


def text(x: float, y: int, content: str, style: str = "value") -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y}">{escape(content)}</text>'


def draw(chart: Chart, footer: str) -> str:
    all_bars = [bar for bars in chart.groups.values() for bar in bars]
    left = MARGIN + CHARACTER * (1 + max(len(bar.server + bar.suffix) for bar in all_bars))
    room = WIDTH - MARGIN - left - CHARACTER * (1 + max(len(bar.text) for bar in all_bars))

    y = MARGIN + 2 * LINE
    parts = [text(MARGIN, y - LINE - 2, chart.title, "title"), text(MARGIN, y, chart.subtitle, "note")]
    for label, bars in chart.groups.items():
        y += LINE + 9
        parts.append(text(MARGIN, y, label, "label"))
        longest = max(bar.value for bar in (all_bars if chart.has_one_scale else bars))
        for bar in bars:
            y += LINE
            length = max(1, room * bar.value / longest) if bar.value else 0
            parts += [
                text(MARGIN, y, bar.server + bar.suffix, "note"),
                f'<rect class="{bar.server}" x="{left:.0f}" y="{y - 11}" width="{length:.1f}" height="13"/>',
                text(left + length + 5, y, bar.text),
            ]
    return frame(chart.title, parts, footer, WIDTH, y)


def frame(title: str, parts: list[str], footer: str, width: int, y: int, style: str = "") -> str:
    """Puts the parts, whose last line is at y, on a card."""
    y += LINE + 9
    height = y + MARGIN
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        f"<title>{escape(title)}</title>",
        f"<style>{STYLE}{style}</style>",
        f'<rect class="card" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="6"/>',
        *parts,
        text(MARGIN, y, footer, "note"),
        "</svg>\n",
    ]
    return "\n".join(lines)
