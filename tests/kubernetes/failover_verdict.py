"""Judges a run of failover.sh from its log directory: the API servers' audit logs, the faults and the controllers' exits.

A round lasts from one fault to the next. The surviving nodes are those whose member was not struck in it.
"""

import itertools
import json
import math
import sys
from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

NODES = range(3)
# A controller exits when it has tried to renew its lease for 10 s. This long before its exit, it had just begun.
RENEWAL_SECONDS = 9.5


@dataclass
class Round:
    """A fault, and what the surviving nodes did until the next one."""

    began: float
    node: int
    fault: str
    ended: float = math.inf
    requests: int = 0
    slowest: float = 0
    writers: set[int] = field(default_factory=set)
    errors: list[str] = field(default_factory=list)
    deposed: list[str] = field(default_factory=list)


def records(path: Path) -> list[tuple[float, int, str]]:
    return [(float(time), int(node), name) for time, node, name in map(str.split, path.read_text().splitlines())]


def survived(rounds: list[Round], node: int, began: float, ended: float) -> Round | None:
    """Returns the first round that overlaps a period, unless the node was struck in one that does."""
    overlapping = [r for r in rounds if r.began <= ended and began < r.ended]
    return overlapping[0] if overlapping and all(r.node != node for r in overlapping) else None


def count_responses(rounds: list[Round], node: int, audit_log: Path) -> None:
    # The API server was killed, so its last line can be incomplete.
    for event in map(json.loads, audit_log.read_text().split("\n")[:-1]):
        began, ended = (
            datetime.strptime(event[name], "%Y-%m-%dT%H:%M:%S.%f%z").timestamp()
            for name in ("requestReceivedTimestamp", "stageTimestamp")
        )
        if not (r := survived(rounds, node, began, ended)):
            continue
        status, resource = event["responseStatus"], event.get("objectRef", {}).get("resource", event["requestURI"])
        r.requests += 1
        if event["verb"] != "watch":
            r.slowest = max(r.slowest, ended - began)
        if status["code"] >= 500:
            r.errors.append(f"{status['code']} {event['verb']} {resource}: {status.get('message', '')[:100]}")
        elif (status["code"], event["verb"], resource) == (200, "patch", "configmaps"):
            r.writers.add(node)


def main(logs: Path) -> bool:
    rounds = [Round(*record) for record in records(logs / "faults")]
    for earlier, later in itertools.pairwise(rounds):
        earlier.ended = later.began
    for node in NODES:
        count_responses(rounds, node, logs / f"audit{node}")
    for time, node, name in records(logs / "exits"):
        if r := survived(rounds, node, time - RENEWAL_SECONDS, time - RENEWAL_SECONDS):
            r.deposed.append(f"the {name} of node {node} lost its leadership")
        else:
            print(f"not counted: the {name} of node {node} exited, but not on a surviving node")
    for r in rounds:
        print(f"{r.fault} node {r.node}: {len(r.errors)} of {r.requests} responses are 5xx, slowest {r.slowest:.2f} s")
    problems = Counter(text for r in rounds for text in r.errors + r.deposed)
    problems.update("a surviving node served no write of the load" for r in rounds if len(r.writers) < len(NODES) - 1)
    for text, count in problems.most_common():
        print(f"{count:5} {text}")
    summary = (
        f"{len(rounds)} faults; on the surviving nodes, {sum(len(r.errors) for r in rounds)} of "
        f"{sum(r.requests for r in rounds)} responses were 5xx, the slowest took {max(r.slowest for r in rounds):.1f} s, "
        f"and {sum(len(r.deposed) for r in rounds)} controllers lost their leadership"
    )
    print(f"FAIL: {summary}; logs are in {logs}" if problems else f"PASS: {summary}")
    return not problems


if __name__ == "__main__":
    sys.exit(0 if main(Path(sys.argv[1])) else 1)
