#!/usr/bin/env python3
"""Judges the samples of a soak test: soak_verdict.py SAMPLES

The rounds after the warm-up are divided into thirds. A series is flat if its median in the last third is within its
limit of the median in the first. The leader deletes expired backups only once an hour, so the backup must grow at a
flat rate, and must fall below its size at the end of the warm-up during the last hour.

The exit code is 0 if the test passed, 1 if it failed, and 2 if it is too short to judge.
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import NamedTuple

Sample = dict[str, float]

# The warm-up includes the first purges of WAL segments and of rotated audit logs.
WARMUP_ROUNDS = 15
JUDGED_ROUNDS_MIN = 15
RETENTION_INTERVAL_SECONDS = 3600
# The time that the leader gets to delete the expired backups.
GRACE_SECONDS = 30
PASSED, FAILED, TOO_SHORT = range(3)


class Limit(NamedTuple):
    """A series may grow to `factor` times its first level plus `slack`."""

    factor: float
    slack: float


LIMITS = {
    "private_memory_mb": Limit(1.1, 0),
    "backend_mb": Limit(1.1, 0),
    # The WAL and the audit log grow and shrink by one file.
    "wal_mb": Limit(1.05, 64),
    "audit_mb": Limit(1.05, 1),
    "backup_added_mb": Limit(1.25, 0),
    "descriptors": Limit(1, 3),
    "threads": Limit(1, 2),
    "p50_ms": Limit(1.5, 0),
    "p99_ms": Limit(2, 5),
}

# What must hold in every round.
CHECKS: dict[str, Callable[[Sample], bool]] = {
    "a series was not measured": lambda sample: all(sample[name] != 0 for name in LIMITS),
    "the history was not compacted": lambda sample: sample["compactions"] > 0,
    "the audit log missed writes": lambda sample: sample["audit_records"] >= sample["writes"] > 0,
    "the audit log dropped records": lambda sample: sample["audit_dropped"] == 0,
    "the backup was unhealthy": lambda sample: sample["backup_healthy"] == 1,
    "the backup missed writes": lambda sample: sample["backup_revision"] >= sample["revision"] > 0,
    "the backup could not be restored": lambda sample: sample["backup_restored"] == 1,
}


def judge(samples: list[Sample]) -> tuple[int, str]:
    """Returns the exit code and the report."""
    lines, failures = [], []
    for failure, holds in CHECKS.items():
        if rounds := [str(number) for number, sample in enumerate(samples, 1) if not holds(sample)]:
            failures.append(f"{failure} in round {', '.join(rounds)}")
    judged = samples[WARMUP_ROUNDS:]
    has_rounds = len(judged) >= JUDGED_ROUNDS_MIN
    if has_rounds:
        third = len(judged) // 3
        lines += ["| Series | First third | Last third | Limit |", "|---|--:|--:|--:|"]
        for name, limit in LIMITS.items():
            values = [sample[name] for sample in judged]
            first, last = median(values[:third]), median(values[-third:])
            allowed = first * limit.factor + limit.slack
            lines.append(f"| `{name}` | {first:.1f} | {last:.1f} | {allowed:.1f} |")
            if last > allowed:
                failures.append(f"{name} grew from {first:.1f} to {last:.1f}")
    has_expiry = has_rounds and judged[-1]["seconds"] >= RETENTION_INTERVAL_SECONDS + GRACE_SECONDS
    if has_expiry:
        since = judged[-1]["seconds"] - RETENTION_INTERVAL_SECONDS - GRACE_SECONDS
        least = min(sample["backup_mb"] for sample in judged if sample["seconds"] >= since)
        allowed = samples[WARMUP_ROUNDS - 1]["backup_mb"]
        lines.append(f"| `backup_mb` after retention | | {least:.1f} | {allowed:.1f} |")
        if least > allowed:
            failures.append("expired backups were not deleted")
    if failures:
        return FAILED, "\n".join(lines + [f"FAIL: {failure}" for failure in failures])
    if not has_rounds:
        needed = WARMUP_ROUNDS + JUDGED_ROUNDS_MIN
        return TOO_SHORT, f"TOO SHORT: judging growth needs {needed} rounds, but the run has {len(samples)}"
    if not has_expiry:
        return TOO_SHORT, "\n".join([*lines, "TOO SHORT: these series are flat, but backups expire only after an hour"])
    return PASSED, "\n".join([*lines, f"PASS: all series are flat in the {len(judged)} rounds after the warm-up"])


def judge_file(path: Path) -> int:
    """Prints the report for a file with one sample on each line, and returns the exit code."""
    code, report = judge([json.loads(line) for line in path.read_text().splitlines()])
    print(report)
    return code


if __name__ == "__main__":
    sys.exit(judge_file(Path(sys.argv[1])) if len(sys.argv) == 2 else __doc__)
