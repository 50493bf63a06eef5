"""Patroni elects a primary of three PostgreSQL servers on three members, and fails over.

The interpreter that runs this must have Patroni. See rig.py for PostgreSQL.
"""

import argparse
import signal
import sys
from pathlib import Path

from rig import MEMBERS, PATIENCE, Rig, request, running, say, wait


def scenario(rig: Rig) -> None:
    for member in MEMBERS:
        rig.start_member(member, rig.oxetcd)
    wait("a leader of the members", rig.leading_member)
    for database in ["pg0", "pg1", "pg2"]:
        rig.start_agent(database, sys.executable)
    first = rig.settle()
    rig.write(first, "before")

    rig.crash_primary(first)
    lost = wait("a leader of the members", rig.leading_member)
    rig.stop_member(lost, signal.SIGKILL)
    say(f"killed {first} with its Patroni, and {lost}, the leader of the members")
    second = rig.settle()
    rig.write(second, "after the failover")

    rig.start_agent(first, sys.executable)
    rig.start_member(lost, rig.oxetcd)
    rig.write(rig.settle(), "after the return")

    url = f"http://{rig.rest_address(second)}/switchover"
    say(request(url, {"leader": second, "candidate": first}, PATIENCE).decode())
    wait(f"{first} to be the primary", lambda: rig.primary() == first)
    rig.write(rig.settle(), "after the switchover")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("oxetcd", type=Path)
    parser.add_argument("api", choices=["etcd3", "etcd"], help="the JSON gateway, or the v2 API")
    parser.add_argument("--port", type=int, default=24100, help="the first of 40 free ports")
    args = parser.parse_args()
    say(f"Patroni over {args.api}")
    with running(args.oxetcd, args.port, args.api) as rig:
        scenario(rig)
    say("passed")


if __name__ == "__main__":
    main()
