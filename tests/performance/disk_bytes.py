#!/usr/bin/env python3
"""Splits the bytes that servers write to a block device by purpose, and prints a Markdown table.

Each run of `oxetcd bench compare` gets a new file system on a loop device of its own. The kernel traces every write
to that device, and the extents of the servers' files show what was written. A write outside all files belongs to the
file system's journal or metadata. The run fails unless the parts add up to the device's counter.

This needs root, loop devices, a kernel with block and system call tracepoints, mkfs.ext4 and mkfs.xfs.
"""

import argparse
import bisect
import fcntl
import json
import os
import re
import signal
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

# Lazy initialization would write during the measurement.
EXT4 = ["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"]
FILE_SYSTEMS = {
    "ext4": ("ext4", EXT4),
    "ext4-no-journal": ("ext4 without a journal", [*EXT4, "-O", "^has_journal"]),
    "xfs": ("XFS", ["mkfs.xfs", "-q"]),
}
PARTS = WAL, ZEROS, METADATA, BACKEND, OTHER = "WAL", "Zero-filling", "Journal and metadata", "Backend", "Other files"
WORKLOAD = "cluster tls kubernetes --rate 200 --compact-interval 60s"
IMAGE_BYTES = 16 << 30
SECTOR_BYTES = 512
BLOCK_BYTES = 4096
# The trace has submitted writes and the counter has completed ones, so they can differ by the writes in flight.
TOLERANCE = 0.01


class Extent(NamedTuple):
    """A range of bytes on the device that holds the bytes of a file from `offset` on."""

    start: int
    end: int
    inode: int
    offset: int


class Write(NamedTuple):
    """A range of bytes on the device, and whether it was written during the measurement."""

    start: int
    end: int
    measured: bool


def trace_event(instance: Path, event: str, condition: str) -> None:
    (instance / "events" / event / "filter").write_text(condition)
    (instance / "events" / event / "enable").write_text("1")


def parse_trace(trace: str) -> Iterator[Write]:
    """Returns the writes. The load generator calls syncfs at both ends of its measurement."""
    if re.search(r"LOST \d* ?EVENTS", trace):
        sys.exit("the kernel dropped trace events; use a lower rate or fewer --jobs")
    phases = trace.split("sys_syncfs ->")
    for number, phase in enumerate(phases):
        for sector, count in re.findall(r"block_bio_queue: \S+ F?[WN]\w* (\d+) \+ (\d+)", phase):
            start = int(sector) * SECTOR_BYTES
            yield Write(start, start + int(count) * SECTOR_BYTES, 0 < number < len(phases) - 1)


def extents_of(inode: int, file: BinaryIO) -> Iterator[Extent]:
    """Returns the extents of a file, from the FIEMAP ioctl of linux/fiemap.h."""
    fs_ioc_fiemap, location_unknown = 0xC020660B, 2
    header, entry = struct.Struct("=QQIII4x"), struct.Struct("=QQQ16xI12x")
    offset = 0
    while True:
        reply = fcntl.ioctl(file, fs_ioc_fiemap, header.pack(offset, IMAGE_BYTES, 0, 0, 1) + bytes(entry.size))
        if header.unpack_from(reply)[3] == 0:
            return
        offset, start, length, flags = entry.unpack_from(reply, header.size)
        if not flags & location_unknown:
            yield Extent(start, start + length, inode, offset)
        offset += length


def part_of(file: BinaryIO) -> str:
    directory = file.name.rpartition("/member/")[2].partition("/")[0]
    return {"wal": WAL, "wal.tmp": WAL, "snap": BACKEND}.get(directory, OTHER)


def split(writes: list[Write], extents: list[Extent], parts: dict[int, str], ends: dict[int, int]) -> Counter[str]:
    """Sums the measured bytes by part. `parts` has each inode's part, and `ends` the end of each segment's records.

    Records are only appended to a segment. So whatever is written beyond the block in which a later write starts,
    or beyond the last record, is zero-filling.
    """
    extents, tails = sorted(extents), dict(ends)
    sums: Counter[str] = Counter()
    for write in reversed(writes):
        found: Counter[str] = Counter()
        first = bisect.bisect_right(extents, write.start, key=lambda extent: extent.end)
        last = bisect.bisect_left(extents, write.end, key=lambda extent: extent.start)
        for extent in reversed(extents[first:last]):
            shift = extent.offset - extent.start
            start, end = max(write.start, extent.start) + shift, min(write.end, extent.end) + shift
            zeros = 0
            if (tail := tails.get(extent.inode)) is not None:
                zeros = max(0, end - max(start, (tail // BLOCK_BYTES + 1) * BLOCK_BYTES))
                tails[extent.inode] = min(tail, start)
            found[ZEROS] += zeros
            found[parts[extent.inode]] += end - start - zeros
        found[METADATA] = write.end - write.start - found.total()
        if write.measured:
            sums.update(found)
    return sums


def hold_files(stack: ExitStack, root: Path, files: dict[int, BinaryIO]) -> None:
    """Opens all new files, so that they keep their extents after they have been deleted."""
    for directory, _, names in os.walk(root):
        for path in (Path(directory, name) for name in names):
            with suppress(FileNotFoundError):
                if path.stat().st_ino not in files:
                    file = stack.enter_context(path.open("rb"))
                    files[os.fstat(file.fileno()).st_ino] = file


def mount_new(stack: ExitStack, parent: str, file_system: str) -> Path:
    """Mounts a new file system on a loop device, inside a temporary directory, and returns its root."""
    work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="disk-bytes-", dir=parent)))
    with (work / "image").open("wb") as image:
        image.truncate(IMAGE_BYTES)
    subprocess.run([*FILE_SYSTEMS[file_system][1], work / "image"], check=True)
    root = work / "disk"
    root.mkdir()
    subprocess.run(["mount", "-o", "loop", work / "image", root], check=True)
    stack.callback(subprocess.run, ["umount", "--lazy", str(root)], check=True)
    return root


def measure(args: argparse.Namespace, file_system: str, server: str) -> dict[str, float]:
    """Runs the workload once, and returns each part's bytes per request."""
    with ExitStack() as stack:
        root = mount_new(stack, args.dir, file_system)
        work = root.parent

        instance = args.tracefs / "instances" / work.name
        instance.mkdir()
        stack.callback(instance.rmdir)
        (instance / "trace_clock").write_text("mono")
        pipe = stack.enter_context((instance / "trace_pipe").open("rb", buffering=0))
        os.set_blocking(pipe.fileno(), False)
        device = root.stat().st_dev
        kernel_device = os.major(device) << 20 | os.minor(device)
        trace_event(instance, "block/block_bio_queue", f"dev == {kernel_device} && nr_sector > 0")

        command = [args.oxetcd, "bench", "compare", f"--{server}={getattr(args, server)}", f"--dir={root}"]
        command += [f"--workload={file_system}={args.workload}", f"--duration={args.seconds}s", "--rounds=1"]
        bench = stack.enter_context(subprocess.Popen([*command, f"--json={work}/json"], stdout=subprocess.DEVNULL))
        stack.callback(bench.kill)
        trace_event(instance, "syscalls/sys_exit_syncfs", f"common_pid == {bench.pid}")
        files: dict[int, BinaryIO] = {}
        trace = bytearray()
        while bench.returncode is None:
            time.sleep(0.25)
            bench.poll()
            hold_files(stack, root, files)
            while chunk := pipe.read(1 << 16):
                trace += chunk
        if bench.returncode != 0:
            sys.exit(f"the workload failed for {server} on {file_system}")

        report = json.loads((work / "json").read_text())["runs"][0]["report"]
        parts = {inode: part_of(file) for inode, file in files.items()}
        ends = {inode: len(file.read().rstrip(b"\0")) for inode, file in files.items() if parts[inode] == WAL}
        extents = [extent for inode, file in files.items() for extent in extents_of(inode, file)]

    sums = split(list(parse_trace(trace.decode(errors="replace"))), extents, parts, ends)
    requests = report["outcome"]["ops"]
    counted = round((report["costs"]["disk_bytes_per_op"] or 0) * requests)
    summary = f"{server} on {file_system}: {requests} requests, {sums.total()} bytes traced, {counted} counted"
    print(summary, file=sys.stderr)
    if report["outcome"]["errors"]:
        sys.exit(f"requests failed: {report['outcome']['errors']}")
    if not counted or abs(sums.total() - counted) > TOLERANCE * counted:
        sys.exit("the parts do not add up to the device's counter")
    return {part: sums[part] / requests for part in PARTS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--oxetcd", required=True, help="the oxetcd binary, which also generates the load")
    parser.add_argument("--etcd", help="the etcd binary to compare with")
    parser.add_argument("--workload", default=WORKLOAD, help="a custom workload of `oxetcd bench compare`")
    parser.add_argument("--seconds", type=int, default=120, help="the duration of each run")
    parser.add_argument("--file-systems", default=",".join(FILE_SYSTEMS), help="comma-separated file systems")
    parser.add_argument("--jobs", type=int, default=1, help="simultaneous runs; servers that lack CPU batch more")
    parser.add_argument("--dir", default="/var/tmp", help="the directory for the images of the file systems")
    parser.add_argument("--tracefs", type=Path, default="/sys/kernel/tracing", help="where tracefs is mounted")
    args = parser.parse_args()
    file_systems = args.file_systems.split(",")
    if not set(file_systems) <= FILE_SYSTEMS.keys():
        parser.error(f"invalid --file-systems: expected any of {', '.join(FILE_SYSTEMS)}")
    if not os.access(args.tracefs / "instances", os.W_OK):
        parser.error(f"cannot trace: run as root, after `mount -t tracefs none {args.tracefs}`")

    # The runs that have started must still unmount their file systems.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    runs = [(name, server) for name in file_systems for server in ("oxetcd", "etcd") if getattr(args, server)]
    with ThreadPoolExecutor(args.jobs) as pool:
        results = dict(zip(runs, pool.map(lambda run: measure(args, *run), runs)))

    print(f"| File system | Server | {' | '.join(PARTS)} | Total, kB per request | Ratio to etcd |")
    print("|---|---|" + "--:|" * (len(PARTS) + 2))
    for (name, server), sums in results.items():
        total = sum(sums.values())
        cells = " | ".join(f"{value / 1000:.2f}" for value in [*sums.values(), total])
        ratio = f"{total / sum(results[name, 'etcd'].values()):.2f}" if args.etcd and server == "oxetcd" else ""
        print(f"| {FILE_SYSTEMS[name][0]} | {server} | {cells} | {ratio} |")


if __name__ == "__main__":
    main()
