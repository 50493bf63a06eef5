#!/usr/bin/env python3
"""Prints what a reversible migration costs in bytes and CPU time, and exits with 1 if that exceeds a limit.

An ordinary and a reversible cluster run `oxetcd bench compare` at the same time, so that changes in the machine's
speed affect both. Each has an ext4 on a loop device of its own, which needs root.
"""

import argparse
import json
import signal
import subprocess
import sys
from contextlib import ExitStack

from disk_bytes import WORKLOAD, mount_new

# The title, the figure of the load generator, and the greatest acceptable increase.
LIMITS = [
    ("Bytes at the device", "disk_bytes_per_op", 0.20),
    ("Server CPU, µs", "server_cpu_ms_per_1000_ops", 0.10),
]
RENEWALS_MIN = 2


def measure(args: argparse.Namespace) -> list[dict[str, float]]:
    """Returns the costs of the ordinary and of the reversible cluster."""
    with ExitStack() as stack:
        runs = []
        for flags in [], ["--server-arg=--reversible-to=3.5"]:
            root = mount_new(stack, args.dir, "ext4")
            result = root.with_name("json")
            command = [args.oxetcd, "bench", "compare", f"--oxetcd={args.oxetcd}", f"--dir={root}", f"--json={result}"]
            command += [f"--workload=cost={args.workload}", f"--duration={args.seconds}s", "--rounds=1", *flags]
            bench = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
            stack.callback(bench.kill)
            runs.append((bench, result))
        if any(bench.wait() for bench, _ in runs):
            sys.exit("the workload failed")
        reports = [json.loads(result.read_text())["runs"][0]["report"] for _, result in runs]
    for report in reports:
        if report["outcome"]["errors"]:
            sys.exit(f"requests failed: {report['outcome']['errors']}")
    return [report["costs"] for report in reports]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--oxetcd", required=True, help="the oxetcd binary, which also generates the load")
    parser.add_argument("--workload", default=WORKLOAD, help="a custom workload of `oxetcd bench compare`")
    parser.add_argument("--seconds", type=int, default=900, help="the duration of the load")
    parser.add_argument("--dir", default="/var/tmp", help="the directory for the images of the file systems")
    # The file systems must still be unmounted.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    ordinary, reversible = measure(parser.parse_args())

    print("| Per request | Ordinary | Reversible | Increase | Limit |\n|---|--:|--:|--:|--:|")
    is_exceeded = False
    for title, figure, limit in LIMITS:
        increase = reversible[figure] / ordinary[figure] - 1
        is_exceeded |= increase > limit
        print(f"| {title} | {ordinary[figure]:,.0f} | {reversible[figure]:,.0f} | {increase:.1%} | {limit:.0%} |")
    # A reversible member saves a Raft snapshot only after a renewal.
    renewals = reversible["raft_snapshots"] or 0
    print(f"\nRenewals of the first member's `db`: {renewals:.0f}.")
    if renewals < RENEWALS_MIN:
        sys.exit(f"the result needs at least {RENEWALS_MIN} renewals; increase --seconds")
    if is_exceeded:
        sys.exit("the reversible mode exceeds a limit")


if __name__ == "__main__":
    main()
