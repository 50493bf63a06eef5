#!/usr/bin/env python3
"""Runs three members with TLS, backup and audit log under the Kubernetes workload, and fails if anything grows.

The workload creates more objects than it deletes, so it runs in rounds of one minute that each replace all keys. The
members keep running, and have the same amount of data after every round. That is when a sample is taken. A sample has
the largest value among the members, so that it does not depend on which one leads. `soak_verdict.py` judges the samples.

It needs root and ip, for a network of its own.
"""

import argparse
import itertools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import network
from soak_verdict import GRACE_SECONDS, Sample, judge_file

FIRST_PORT = 22000
MEMBERS = range(3)
CLIENT, PEER, METRICS = range(3)
WORKLOAD = ["kubernetes", "--rate=200", "--duration=60s", "--compact-interval=25s"]
# The WAL and the audit log reach these limits within the warm-up.
RETENTION = [
    "--max-wals=2",
    '--audit-log-rotation-config-json={"maxsize": 1, "maxbackups": 3}',
    "--backup-keep=3m",
    "--backup-keep-daily=0",
]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}


def megabytes(root: Path) -> float:
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(directory, name).stat().st_blocks * 512
    return total / 1e6


def wait_until(condition: Callable[[], bool]) -> bool:
    for _ in range(240):
        with suppress(ConnectionError, KeyError):
            if condition():
                return True
        time.sleep(0.25)
    return False


class Cluster:
    """Members that run until `stack` is closed."""

    def __init__(self, stack: ExitStack, args: argparse.Namespace) -> None:
        self.binary = args.oxetcd
        self.work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="soak-", dir=args.dir))).resolve()
        self.backup_url = f"file://{self.work}/backup"
        (self.work / "backup").mkdir()
        endpoints = ",".join(self.url(member, CLIENT) for member in MEMBERS)
        self.client_flags = [f"--endpoints={endpoints}", "--insecure-skip-tls-verify"]
        self.pids = [self.start(stack, member, args.out / f"m{member}.log") for member in MEMBERS]
        if not wait_until(lambda: all(self.metric("etcd_server_has_leader"))):
            sys.exit(f"FAIL: the cluster did not start; the server logs are in {args.out}")
        self.started = time.monotonic()

    def address(self, member: int, purpose: int) -> str:
        return f"127.0.0.1:{FIRST_PORT + 3 * member + purpose}"

    def url(self, member: int, purpose: int) -> str:
        return f"https://{self.address(member, purpose)}"

    def start(self, stack: ExitStack, member: int, log: Path) -> int:
        home = self.work / f"m{member}"
        (home / "audit").mkdir(parents=True)
        flags = {
            "name": home.name,
            "data-dir": home / "data",
            "listen-client-urls": self.url(member, CLIENT),
            "advertise-client-urls": self.url(member, CLIENT),
            "listen-peer-urls": self.url(member, PEER),
            "initial-advertise-peer-urls": self.url(member, PEER),
            "initial-cluster": ",".join(f"m{other}={self.url(other, PEER)}" for other in MEMBERS),
            "listen-metrics-urls": f"http://{self.address(member, METRICS)}",
            "audit-log-path": home / "audit/audit.log",
            "backup-url": self.backup_url,
        }
        command = ["etcd", "--auto-tls", "--peer-auto-tls", *RETENTION]
        command += [f"--{name}={value}" for name, value in flags.items()]
        with log.open("w") as file:
            process = stack.enter_context(subprocess.Popen(command, executable=self.binary, env=ENVIRONMENT, stderr=file))
        stack.callback(process.kill)
        return process.pid

    def run(self, *command: str) -> str:
        """Runs a program of the multi-call binary, and returns its output."""
        return subprocess.check_output(command, executable=self.binary, env=ENVIRONMENT, text=True, timeout=600)

    def metric(self, name: str) -> list[float]:
        """Returns the value on each member."""
        values = []
        for member in MEMBERS:
            with closing(HTTPConnection(self.address(member, METRICS), timeout=60)) as connection:
                connection.request("GET", "/metrics")
                lines = connection.getresponse().read().decode().splitlines()
            values.append(float(dict(line.rpartition(" ")[::2] for line in lines)[name]))
        return values

    def usage(self, member: int) -> Sample:
        process, home = Path(f"/proc/{self.pids[member]}"), self.work / f"m{member}"
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        return {
            "private_memory_mb": sum(int(status[name].split()[0]) for name in ("RssAnon", "VmSwap")) * 1024 / 1e6,
            "backend_mb": megabytes(home / "data/member/snap"),
            "wal_mb": megabytes(home / "data/member/wal"),
            "audit_mb": megabytes(home / "audit"),
            "descriptors": len(os.listdir(process / "fd")),
            "threads": int(status["Threads"]),
        }


def run_round(cluster: Cluster) -> Sample:
    backup_before = megabytes(cluster.work / "backup")
    audited = sum(cluster.metric("oxetcd_audit_records_total"))
    outcome = json.loads(cluster.run("oxetcd", "bench", *WORKLOAD, *cluster.client_flags, "--json=-"))["outcome"]
    revision = max(cluster.metric("etcd_debugging_mvcc_current_revision"))
    wait_until(lambda: max(cluster.metric("oxetcd_backup_revision")) >= revision)
    backup_revision = max(cluster.metric("oxetcd_backup_revision"))
    # The restore comes before the full backup, so that it replays the segments of this round.
    restored = 0
    with suppress(subprocess.CalledProcessError):
        cluster.run("etcdctl", "backup", "verify", f"--from={cluster.backup_url}")
        restored = 1
    usages = [cluster.usage(member) for member in MEMBERS]
    seconds, backup = time.monotonic() - cluster.started, megabytes(cluster.work / "backup")
    sample = {name: max(usage[name] for usage in usages) for name in usages[0]} | {
        "seconds": seconds,
        "backup_mb": backup,
        "backup_added_mb": backup - backup_before,
        "p50_ms": outcome["latency"]["p50_us"] / 1000,
        "p99_ms": outcome["latency"]["p99_us"] / 1000,
        "writes": outcome["series"]["write"]["count"],
        "compactions": outcome["counters"].get("compactions", 0),
        "audit_records": sum(cluster.metric("oxetcd_audit_records_total")) - audited,
        "audit_dropped": sum(cluster.metric("oxetcd_audit_dropped_records_total")),
        "revision": revision,
        "backup_revision": backup_revision,
        "backup_healthy": min(cluster.metric("oxetcd_backup_healthy")),
        "backup_restored": restored,
    }
    # Segments can expire only if a later full backup exists.
    cluster.run("etcdctl", "backup", "now", *cluster.client_flags)
    return {name: round(value, 2) for name, value in sample.items()}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--oxetcd", required=True, help="the oxetcd binary")
    parser.add_argument("--out", type=Path, required=True, help="the directory for samples.jsonl and the server logs")
    parser.add_argument("--minutes", type=int, default=60, help="the duration; a pass needs at least 60")
    parser.add_argument("--dir", default="/var/tmp", help="the directory for the members' files and the backup")
    args = parser.parse_args()

    network.isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    args.out.mkdir(parents=True, exist_ok=True)
    path = args.out / "samples.jsonl"
    with ExitStack() as stack, path.open("w") as samples:
        cluster = Cluster(stack, args)
        for number in itertools.count(1):
            try:
                sample = run_round(cluster)
            except subprocess.CalledProcessError as error:
                sys.exit(f"{error.output}\nFAIL: round {number}: {error} The server logs are in {args.out}.")
            print(json.dumps(sample), file=samples, flush=True)
            print(f"round {number}: {json.dumps(sample)}", file=sys.stderr)
            if sample["seconds"] >= args.minutes * 60 + GRACE_SECONDS:
                break
    return judge_file(path)


if __name__ == "__main__":
    sys.exit(main())
