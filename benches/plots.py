#!/usr/bin/env python3
"""Draws the plot of docs/BENCHMARKS.md from the results in benches/results. benches/README.md explains how to measure them."""
import json
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
# Colours of medium brightness, which are readable on white and on black.
OURS, OTHERS, TEXT = "#e8590c", "#8c959f", "#768390"
# Sizes in pixels: a panel, the names to the left of its bars, the longest bar, and one line.
PANEL, NAMES, BAR, LINE = 380, 125, 175, 22
PEERS = {"libproc": "tepui", "tokio": "tokio's channels", "erlang": "Erlang"}
PATTERNS = {"ping-pong": "round trip", "ask-1": "request", "one-way": "one-way message", "fork-join": "start and end an actor"}


@dataclass
class Panel:
    """A group of bars with its own scale. Each bar has the values of all rounds. The first one is tepui's."""

    title: str
    bars: dict[str, list[float]]


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{content}</text>'


def draw_panel(panel: Panel, left: int, top: int, unit: str) -> list[str]:
    """Returns a bar for each median, with a line from the lowest to the highest round."""
    scale = BAR / max(max(rounds) for rounds in panel.bars.values())
    parts = [text(left, top, panel.title, 'font-weight="bold"')]
    for row, (name, rounds) in enumerate(panel.bars.items(), 1):
        x, y, middle = left + NAMES, top + row * LINE, median(rounds)
        low, high = x + min(rounds) * scale, x + max(rounds) * scale
        parts += [
            text(x - 8, y, name, 'text-anchor="end"'),
            f'<rect x="{x}" y="{y - 12}" width="{middle * scale:.1f}" height="15" fill="{OURS if row == 1 else OTHERS}"/>',
            f'<path d="M{low:.1f} {y - 4.5}H{high:.1f}" stroke="#57606a" stroke-width="2"/>',
            text(high + 6, y, f"{middle:,.0f}{unit}"),
        ]
    return parts


def draw(file: str, title: str, unit: str, panels: list[Panel]) -> None:
    """Writes the panels in two columns."""
    height = (max(len(panel.bars) for panel in panels) + 2) * LINE
    parts = [text(0, 16, title, 'font-size="15"')]
    for number, panel in enumerate(panels):
        parts += draw_panel(panel, number % 2 * PANEL, 50 + number // 2 * height, unit)
    size = f'width="{2 * PANEL}" height="{24 + (len(panels) + 1) // 2 * height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="{TEXT}">'
    (ROOT / "docs" / file).write_text("\n".join([head, *parts, "</svg>\n"]))


def results(name: str) -> Any:
    return json.loads((ROOT / "benches/results" / name).read_text())


def main() -> None:
    local = {(figure["name"], figure["peer"]): figure["values"]
             for figure in results("peers.json")["figures"] if not figure["remote"] and figure["threads"] == 1}
    draw("messages.svg", "Time on one thread: shorter is better", " ns",
         [Panel(title, {name: local[pattern, peer] for peer, name in PEERS.items()}) for pattern, title in PATTERNS.items()])


if __name__ == "__main__":
    main()
