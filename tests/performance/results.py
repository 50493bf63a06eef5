"""The data file of the performance page: the output of each benchmark, under a stamp of what it measured."""

import hashlib
import os
import re
import resource
import subprocess
import tempfile
from pathlib import Path

import network

HEAD = """# Benchmark results

`tests/performance/report.py` writes this file, and draws the charts of [Performance](../performance.md)
from it. [Benchmarks](../../internals/benchmarks.md) explains the tables.
"""
STAMP_FIELDS = ("oxetcd", "etcd", "Machine")

# The cells of a table's row, by the titles of their columns.
Row = dict[str, str]


class BadResults(Exception):
    """The results cannot be published."""


def digest(binary: str) -> str:
    return hashlib.sha256(Path(binary).read_bytes()).hexdigest()[:12]


def identify(binary: str) -> str:
    printed = subprocess.check_output(["etcd", "--version"], executable=binary, text=True)
    if ours := re.search(r"Git SHA: (\S+).*\(oxetcd ([^,]+),", printed, re.DOTALL):
        return f"{ours[2]}, commit {ours[1]}, SHA-256 {digest(binary)}"
    if theirs := re.match(r"etcd Version: (\S+)", printed):
        return f"{theirs[1]}, SHA-256 {digest(binary)}"
    raise BadResults(f"{binary} is neither oxetcd nor etcd")


def machine() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    processor = model[1] if model else os.uname().machine
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"{len(os.sched_getaffinity(0))} cores, {processor}, {memory:.0f} GiB, Linux {os.uname().release}"


def kernel_setting(path: str) -> str:
    """Returns a file's value, or the one in brackets if it lists several."""
    if not Path(path).exists():
        return "unknown"
    return Path(path).read_text().strip().rpartition("[")[2].partition("]")[0]


def file_system(directory: str) -> str:
    command = ["findmnt", "--noheadings", "--output=FSTYPE,MAJ:MIN,OPTIONS", "--target", directory]
    kind, number, options = subprocess.check_output(command, text=True).split()[-3:]
    device = Path("/sys/dev/block", number).resolve().name
    if kernel_setting(f"/sys/fs/ext4/{device}/journal_task") == "<none>":
        kind += " without a journal"

    discard = next((option for option in options.split(",") if option.startswith("discard")), "nodiscard")
    return f"{kind} ({discard})"


def settings() -> str:
    """Describes the settings that affect the results, and in which machines commonly differ."""
    found = {
        "TCP": network.CONGESTION_CONTROL,
        "$TMPDIR on": file_system(tempfile.gettempdir()),
        "/var/tmp on": file_system("/var/tmp"),
        "dirty_expire_centisecs": kernel_setting("/proc/sys/vm/dirty_expire_centisecs"),
        "huge pages": kernel_setting("/sys/kernel/mm/transparent_hugepage/enabled"),
        "cgroup": "v2" if Path("/sys/fs/cgroup/cgroup.controllers").exists() else "v1",
        "open files": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
    }
    return ", ".join(f"{name} {value}" for name, value in found.items())


def stamp(oxetcd: str, etcd: str) -> str:
    values = (identify(oxetcd), identify(etcd), f"{machine()}; {settings()}")
    return "\n".join(f"- {field}: {value}" for field, value in zip(STAMP_FIELDS, values))


def common_stamp(sections: dict[str, str]) -> dict[str, str]:
    """Returns the fields of the stamp, and fails unless all sections have the same."""
    common = {}
    for field in STAMP_FIELDS:
        names_by_value: dict[str, list[str]] = {}
        for name, text in sections.items():
            values = re.findall(f"^- {field}: (.+)", text, re.MULTILINE)
            if not values:
                raise BadResults(f'{name} has no line "- {field}: ...", so it is unknown what it measured')
            for value in values:
                names_by_value.setdefault(value, []).append(name)

        if len(names_by_value) != 1:
            found = "".join(f"\n  {', '.join(names)}: {value}" for value, names in names_by_value.items())
            raise BadResults(f'the sections differ in "{field}": measure all of them with the same one{found}')
        [common[field]] = names_by_value
    return common


def from_output(output: str) -> str:
    """Turns the lines with which a nightly part announces its steps into commands without local paths."""

    def command(step: re.Match[str]) -> str:
        line = re.sub(r"-(oxetcd|etcd) \S+", lambda flag: f'-{flag[1]} "${flag[1].upper()}"', step[1])
        return f"```sh\n{line}\n```\n"

    text = re.sub(r"^=== \[\d+ s\] (.+)", command, output, flags=re.MULTILINE)
    return re.sub(r"\n{3,}", "\n\n", text).strip()


def encode(sections: dict[str, str]) -> str:
    return HEAD + "".join(f"\n## {name}\n\n{text}\n" for name, text in sorted(sections.items()))


def decode(data: str) -> dict[str, str]:
    parts = (part.partition("\n") for part in data.split("\n## ")[1:])
    return {name: text.strip() for name, _, text in parts}


def all_rows(text: str) -> list[Row]:
    rows: list[Row] = []
    for table in re.findall(r"(?:^\|.*\n?)+", text, re.MULTILINE):
        titles, *lines = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
        rows += (dict(zip(titles, cells)) for cells in lines[1:])
    return rows


def row(text: str, wanted: Row) -> Row:
    """Returns the one row of a section's tables that has the wanted cells."""
    found = [cells for cells in all_rows(text) if wanted.items() <= cells.items()]
    if len(found) != 1:
        raise BadResults(f"expected one row with {wanted}, but found {len(found)}")
    return found[0]
