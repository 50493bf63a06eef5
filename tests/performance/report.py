#!/usr/bin/env python3
"""Makes the data file and the charts of the performance page. docs/internals/benchmarks.md has the steps."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import network
import results
from charts import BREADTH, CHARTS, draw_all
from results import BadResults

ROOT = Path(__file__).resolve().parents[2]
OUTPUTS = ROOT / "target/bench"
DATA = ROOT / "docs/reference/performance/results.md"
# The end of an output whose run has passed. .ci/nightly writes it too.
PASSED = "\nExit code: 0\n"

BOTH = '--oxetcd "$OXETCD" --etcd "$ETCD"'
# The sections that no nightly part measures.
COMMANDS = {
    "cost": [
        f'"$OXETCD" bench compare {BOTH} --workloads=kubernetes-200 --rounds=2 --json=cost.json >&2',
        # The stamp names the machine.
        '"$OXETCD" bench page --out=- cost.json | grep -v "^- Machine:"',
    ],
    "keys": [f'"$OXETCD" bench scale {BOTH} --duration=0 --keys=1000000,10000000 --etcd-max-keys=1000000'],
    "nodes": [
        '"$OXETCD" bench capacity --oxetcd "$OXETCD" --nodes=256000 --server-arg=--quota-backend-bytes=17179869184'
    ],
    # etcd does not compress values, so three copies of the larger store would crowd the memory and the disk.
    "nodes-etcd": [f'"$OXETCD" bench capacity {BOTH} --nodes=64000'],
}
SECTIONS = sorted({*COMMANDS, *CHARTS})


def measure(commands: list[str], oxetcd: str, etcd: str, output: Path) -> None:
    """Runs the commands in the directory of the output, which exists afterwards only if they succeed."""
    output.parent.mkdir(parents=True, exist_ok=True)
    output.unlink(missing_ok=True)
    stamp = results.stamp(oxetcd, etcd)

    script = "\n".join(commands)
    environment = os.environ | {"OXETCD": oxetcd, "ETCD": etcd}
    shell = ["bash", "-eo", "pipefail", "-c", script]
    text = subprocess.check_output(shell, cwd=output.parent, env=environment, encoding="utf-8").strip()
    if results.stamp(oxetcd, etcd) != stamp:
        raise BadResults(f"a binary changed while {output.stem} was measured")

    if "\n|--" not in text:
        text = f"```text\n{text}\n```"
    output.write_text(f"{stamp}\n\n```sh\n{script}\n```\n\n{text}\n{PASSED}", encoding="utf-8")


def tabulate_breadth(oxetcd: str, etcd: str, raw: Path, output: Path) -> None:
    """Writes the output of the breadth benchmark from its readings, and measures nothing."""
    # No case matches this expression.
    flags = ["-oxetcd", oxetcd, "-run", "^$", "-raw", str(raw)]
    tables = subprocess.check_output(["go", "run", ".", *flags], cwd=ROOT / "tests/performance/breadth", encoding="utf-8")

    stamp = results.stamp(oxetcd, etcd)
    if results.digest(oxetcd) not in tables:
        raise BadResults(f"{raw} has no readings of {oxetcd}")
    output.parent.mkdir(parents=True, exist_ok=True)
    output.write_text(f"{stamp}\n{tables}{PASSED}", encoding="utf-8")


def read_section(output: Path) -> str:
    text = output.read_text(encoding="utf-8")
    if not text.endswith(PASSED):
        raise BadResults(f"{output} is from a run that failed or did not finish")
    return results.from_output(text.removesuffix(PASSED))


def publish(outputs: list[Path], data: Path) -> None:
    """Replaces the sections after which the outputs are named. It writes nothing unless all fit together."""
    sections = results.decode(data.read_text(encoding="utf-8")) if data.exists() else {}
    sections |= {output.stem: read_section(output) for output in outputs}
    if sorted(sections.keys() - {BREADTH}) != SECTIONS:
        raise BadResults(f"expected the sections {SECTIONS}, but found {sorted(sections)}")
    files = draw_all(sections) | {data.name: results.encode(sections)}

    data.parent.mkdir(exist_ok=True)
    for name, text in files.items():
        data.with_name(name).write_text(text, encoding="utf-8")


def main() -> None:
    servers = argparse.ArgumentParser(add_help=False)
    servers.add_argument("oxetcd", type=os.path.abspath)
    servers.add_argument("etcd", type=os.path.abspath)

    parser = argparse.ArgumentParser(description=__doc__)
    verbs = parser.add_subparsers(dest="verb", required=True)
    verbs.add_parser("stamp", parents=[servers], help="print the lines that identify the binaries and this machine")
    measuring = verbs.add_parser("measure", parents=[servers], help="write target/bench/SECTION.md, which needs root")
    measuring.add_argument("--only", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    tabulating = verbs.add_parser(BREADTH, parents=[servers], help="import the readings of that benchmark's -raw")
    tabulating.add_argument("raw", type=lambda path: Path(path).resolve(strict=True))
    importing = verbs.add_parser("import", help="put outputs into the data file, and draw the charts from it")
    importing.add_argument("outputs", nargs="*", type=Path, metavar="SECTION.md")
    arguments = parser.parse_args()

    if arguments.verb == "stamp":
        print(results.stamp(arguments.oxetcd, arguments.etcd))
    elif arguments.verb == "measure":
        network.isolate()
        for name in arguments.only:
            measure(COMMANDS[name], arguments.oxetcd, arguments.etcd, OUTPUTS / f"{name}.md")
    elif arguments.verb == BREADTH:
        output = OUTPUTS / f"{BREADTH}.md"
        tabulate_breadth(arguments.oxetcd, arguments.etcd, arguments.raw, output)
        publish([output], DATA)
    else:
        publish(arguments.outputs, DATA)


if __name__ == "__main__":
    try:
        main()
    except (BadResults, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"report.py: {error}")
