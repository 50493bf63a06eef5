"""Chooses the figures that each chart of the performance page shows."""

import re
import statistics

from bars import Bar, Chart, draw
from ratios import draw_ratios
from results import BadResults, all_rows, common_stamp, row

SERVERS = ("oxetcd", "etcd")


def number(cell: str) -> float:
    """Reads the first figure of a cell, such as "1,204 (0.40x)" or "1.03, 1.13"."""
    figure = re.match(r"\d+(,\d{3})*(\.\d+)?(e-\d+)?", cell)
    if not figure:
        raise BadResults(f'expected a figure, but found "{cell}"')
    return float(figure[0].replace(",", ""))


def by_server(cell: str) -> dict[str, str]:
    halves = cell.split(" / ")
    if len(halves) != len(SERVERS):
        raise BadResults(f'expected the figures of both servers, but found "{cell}"')
    return dict(zip(SERVERS, halves))


def bar(server: str, cell: str, unit: str, remark: str = "", suffix: str = "") -> Bar:
    value = number(cell)
    figure = f"{value:,.0f}" if value >= 100 else f"{value:g}"
    return Bar(server, value, f"{figure} {unit}".strip() + remark, suffix)


def failed(count: str) -> str:
    return f", {number(count):,.0f} failed" if number(count) else ""


def cost(text: str) -> Chart:
    groups = {}
    for label, figure, unit in [
        ("CPU time per request", "CPU per request, all members", "ms"),
        ("Private memory", "Mean private memory, all members", "MiB"),
        ("Written to disk per request", "Written to the device per request", "kB"),
        ("Write latency, median", "Write p50", "ms"),
        ("Write latency, p99", "Write p99", "ms"),
        ("Read latency, p99", "Read p99", "ms"),
    ]:
        cells = by_server(row(text, {"Requests/s offered": f"{figure}, {unit}"})["200"])
        groups[label] = [bar(server, cell, unit) for server, cell in cells.items()]
    return Chart("Cost of a Kubernetes workload", "Three members, 200 requests/s. Lower is better.", groups, False)


def failures(text: str) -> Chart:
    groups = {}
    for event in [
        "The leader is killed",
        "The leader freezes",
        "The leader is cut off",
        "The leader gets SIGTERM",
        "The leader is removed",
        "The leader's syncs take 300 ms",
    ]:
        cells = row(text, {"Event": event, "Members": "3, TLS"})
        gaps = by_server(cells["Median gap, ms"])
        counts = by_server(cells["Failed requests"])
        groups[event] = [bar(server, gaps[server], "ms", failed(counts[server])) for server in SERVERS]
    return Chart("Pause in writes, and failed requests", "Three members with TLS. Lower is better.", groups, True)


def disks(text: str) -> Chart:
    def during(case: str, server: str) -> Bar:
        cells = row(text, {"Case": case, "Server": server})
        remark = failed(cells["Failed puts"]) + ("" if cells["Finished"] == "yes" else ", unfinished")
        return bar(server, cells["Put p99 during, ms"], "ms", remark)

    cases = {
        "Compaction": "compaction",
        "Compaction at 120 IOPS and 30 puts/s": "compaction-slow",
        "Defragmentation": "defragmentation",
        "Snapshot download": "snapshot",
        "A member joins": "join",
    }
    groups = {label: [during(case, server) for server in SERVERS] for label, case in cases.items()}
    return Chart("Put latency during background work", "p99 at 500 IOPS and 100 puts/s. Lower is better.", groups, True)


def distance(text: str) -> Chart:
    def median(server: str, cell: str) -> Bar:
        return Bar(server, 0, cell) if cell.endswith("failed") else bar(server, cell, "")

    groups = {}
    for request in [
        "Linearizable read on the leader",
        "Linearizable read on a follower",
        "Put on the leader",
        "Put on a follower",
        "Lease renewal on a follower",
    ]:
        cells = by_server(row(text, {"Request": request})["3 members, 40 ms, 20/s"])
        groups[request] = [median(server, cell) for server, cell in cells.items()]
    return Chart("Median latency, in round trips of 40 ms", "Three members, 20 requests/s. Lower is better.", groups, True)


def growth(text: str) -> Chart:
    groups = {}
    for label, operation, measure, unit in [
        ("Private memory after a restart", "restart", "Memory", "MiB"),
        ("CPU time of a restart", "restart", "CPU", "ms"),
        ("CPU time to resume 1,000 watchers", "key watchers resume", "CPU", "ms"),
        ("CPU time of a compaction", "compaction after top", "CPU", "ms"),
    ]:
        cells = row(text, {"Case": "versions-1000", "N": "340000", "Operation": operation, "Cost": f"{measure}, {unit}"})
        groups[label] = [
            bar(server, cell, unit, suffix=size)
            for server in SERVERS
            for size, cell in zip((", 1×", ", 10×"), cells[f"{server}, N→10N"].split("→"))
        ]
    return Chart("Cost of ten times the history", "1× is 340,000 versions. Lower is better.", groups, False)


# Each chart has the name of the section that it shows.
CHARTS = {"cost": cost, "failures": failures, "disks": disks, "distance": distance, "growth": growth}


# This section has a stamp of its own, so that it can be measured without the others.
BREADTH = "breadth"


def draw_breadth(text: str) -> str:
    ratios = {cells["Case"]: number(cells["Ratio"].rpartition("→")[2]) for cells in all_rows(text) if "Ratio" in cells}
    if not ratios:
        raise BadResults(f"{BREADTH} has no ratios")

    median = statistics.median(ratios.values())
    note = f"{len(ratios)} comparisons at their larger size, with a median of {median:.2f}. Lower is better."
    return draw_ratios("CPU time as a share of etcd's", note, ratios, footer_of({BREADTH: text}))


def footer_of(sections: dict[str, str]) -> str:
    stamp = common_stamp(sections)
    footer = " and ".join(f"{server} {stamp[server].partition(', SHA-256')[0]}" for server in SERVERS)
    return re.sub(r", commit (\S+)", r" (\1)", footer)


def draw_all(sections: dict[str, str]) -> dict[str, str]:
    """Returns the SVG of each chart by its file name."""
    footer = footer_of({name: text for name, text in sections.items() if name != BREADTH})

    files = {f"{BREADTH}.svg": draw_breadth(sections[BREADTH])} if BREADTH in sections else {}
    for name, chart in CHARTS.items():
        try:
            files[f"{name}.svg"] = draw(chart(sections[name]), footer)
        except KeyError as column:
            raise BadResults(f"{name} has no column {column}") from None
        except BadResults as error:
            raise BadResults(f"{name}: {error}") from None
    return files
