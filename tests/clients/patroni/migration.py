"""Migrates three members of upstream etcd 3.5 to oxetcd while Patroni runs PostgreSQL on them.

Each case follows docs/start/migrate.md, restarts Patroni, finalizes the migration and restarts
Patroni again. The primary must keep running while members are replaced. Where an old Patroni cannot
start, the operator must have been told, and an upgrade of Patroni must be the cure.
"""

import argparse
import json
import signal
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from rig import MEMBERS, TTL, Rig, request, require, run, running, say, wait

DATABASES = ["pg0", "pg1"]
LOGIN = {"username": "patroni", "password": "secret"}


@dataclass(frozen=True)
class Case:
    is_old: bool
    # The name of the release in tests/upstream.
    etcd: str
    # Whether Patroni is configured with a user and a password.
    has_password: bool = False
    # Whether the cluster has authentication enabled.
    has_auth: bool = False


CASES = {
    "current": Case(is_old=False, etcd="3.5-late"),
    "current-password": Case(is_old=False, etcd="3.5-early", has_password=True),
    "current-auth": Case(is_old=False, etcd="3.5-early", has_password=True, has_auth=True),
    "old": Case(is_old=True, etcd="3.5-late"),
    "old-password": Case(is_old=True, etcd="3.5-early", has_password=True),
    # This Patroni cannot start on a late release of 3.5 with authentication.
    "old-auth": Case(is_old=True, etcd="3.5-early", has_password=True, has_auth=True),
}


class Migration:
    def __init__(self, rig: Rig, case: Case) -> None:
        self.rig = rig
        self.case = case
        self.as_root: list[str] = []

    def ctl(self, *words: str, check: bool = True) -> str:
        return self.rig.ctl(*self.as_root, *words, check=check)

    def wait_until_healthy(self) -> None:
        wait("healthy members", lambda: self.ctl("endpoint", "health", "--cluster"))

    def wait_for_cluster_version(self, version: str) -> None:
        def has_it(member: str) -> bool:
            versions = json.loads(request(f"http://{self.rig.client_address(member)}/version"))
            return versions["etcdcluster"] == version

        wait(f"the cluster version {version}", lambda: all(map(has_it, MEMBERS)))

    def install(self, etcd: Path, python: str) -> None:
        """Sets up the cluster that is to be migrated."""
        for member in MEMBERS:
            self.rig.start_member(member, etcd)
        self.wait_until_healthy()
        self.wait_for_cluster_version("3.5.0")
        if self.case.has_password:
            self.rig.login = LOGIN
        if self.case.has_auth:
            self.ctl("user", "add", "root:root")
            self.ctl("user", "grant-role", "root", "root")
            self.ctl("role", "add", "patroni")
            self.ctl("role", "grant-permission", "patroni", "readwrite", "/service/", "--prefix")
            self.ctl("user", "add", f"{LOGIN['username']}:{LOGIN['password']}")
            self.ctl("user", "grant-role", LOGIN["username"], "patroni")
            self.ctl("auth", "enable")
            self.as_root = ["--user=root:root"]
        for database in DATABASES:
            self.rig.start_agent(database, python)
        self.rig.write(self.rig.settle(), "on etcd")

    def leader_key(self) -> dict[str, object] | None:
        keys = json.loads(self.ctl("get", "/service/demo/leader", "-w", "json")).get("kvs")
        return keys[0] if keys else None

    def wait_for_patroni(self) -> None:
        """Waits until every Patroni has read the cluster's state anew."""
        def last_seen(database: str) -> int:
            status = json.loads(request(f"http://{self.rig.rest_address(database)}/patroni"))
            return status["dcs_last_seen"]

        now = time.time()
        wait("Patroni to read its keys", lambda: all(last_seen(it) > now for it in self.rig.agents))

    @contextmanager
    def primary_survives(self, step: str) -> Iterator[None]:
        """Requires that the primary keeps its process and its lock during a step and after it."""
        primary = self.rig.settle()
        postmaster = self.rig.postmaster(primary)
        lock = wait("the leader key", self.leader_key)
        yield
        # The lock expires within this time unless Patroni can still renew it.
        time.sleep(TTL + 5)
        # Patroni restarts PostgreSQL to demote it.
        require(self.rig.postmaster(primary) == postmaster, f"{primary} was stopped by {step}")
        require(self.leader_key() == lock, f"{primary} lost its lock in {step}")
        require(self.rig.primary() == primary, f"{primary} is not the primary after {step}")
        self.rig.write(primary, f"after {step}")

    def replace_members(self) -> None:
        """Takes steps 1 to 3 of the guide."""
        require(self.ctl("alarm", "list") == "", "etcd has an alarm")
        snapshot = self.rig.dir / "before-oxetcd.db"
        endpoint = f"--endpoints={self.rig.client_address(MEMBERS[0])}"
        run(self.rig.dir / "etcdctl", endpoint, *self.as_root, "snapshot", "save", snapshot)
        run(self.rig.dir / "etcdutl", "snapshot", "status", snapshot)
        leader = wait("a leader", lambda: self.rig.leading_member(*self.as_root))
        for member in sorted(MEMBERS, key=lambda it: it == leader):
            self.rig.stop_member(member, signal.SIGTERM)
            self.rig.start_member(member, self.rig.oxetcd)
            self.wait_until_healthy()
            log = self.rig.log(member).read_text()
            require("took over the etcd database" in log, f"{member} did not take over")
            wait("equal hashes", self.has_equal_hashes)
            self.wait_for_patroni()
            say(f"{member} runs oxetcd")

    def has_equal_hashes(self) -> bool:
        rows = json.loads(self.ctl("endpoint", "hashkv", "--cluster", "-w", "json"))
        return len(rows) == len(MEMBERS) and len({row["HashKV"]["hash"] for row in rows}) == 1

    def warnings_of_refusals(self) -> list[str]:
        """Returns the warnings of doctor about calls that etcd has served and oxetcd refuses."""
        report = self.ctl("doctor", check=False)
        say(f"doctor: {report}")
        lines = report.splitlines()
        return [line for line in lines if line.startswith("warning:") and "refused calls" in line]

    def finalize(self) -> str:
        output = self.ctl("finalize-migration")
        say(f"finalize-migration: {output}")
        self.wait_for_cluster_version("3.7.0")
        return output

    def restart_patroni(self, python: str, row: str) -> None:
        """Restarts the replica and then the primary, which hands over its role."""
        primary = wait("a primary", self.rig.primary)
        for database in sorted(DATABASES, key=lambda it: it == primary):
            if database in self.rig.agents:
                self.rig.stop_agent(database)
            self.rig.settle()
            self.rig.start_agent(database, python)
            self.rig.write(self.rig.settle(), f"{row} of {database}")

    def fail_to_restart_replica(self, python: str) -> str:
        """Requires that Patroni waits instead of starting the replica, and returns what it logs."""
        primary = self.rig.settle()
        replica = next(it for it in DATABASES if it != primary)
        self.rig.stop_agent(replica)
        log = self.rig.log(replica)
        start = log.stat().st_size
        self.rig.start_agent(replica, python)

        def logged() -> str:
            return log.read_bytes()[start:].decode(errors="replace")

        wait(f"{replica} to keep waiting", lambda: logged().count("waiting on etcd") >= 4)
        require(self.rig.postmaster(replica) is None, f"{replica} has started")
        self.rig.stop_agent(replica)
        say(f"as expected, Patroni does not start {replica}")
        return logged()


def migrate(rig: Rig, case: Case, args: argparse.Namespace) -> None:
    python = args.old if case.is_old else args.current
    version = run(python, "-c", "from patroni.version import __version__; print(__version__)")
    etcd = args.peers.resolve() / case.etcd / "bin/etcd"
    say(f"Patroni {version} on {run(etcd, '--version').splitlines()[0]}")
    migration = Migration(rig, case)
    migration.install(etcd, python)
    with migration.primary_survives("the swap"):
        migration.replace_members()

    if case.is_old and case.has_auth:
        # It asks for the member list before it logs in, which a security fix of etcd forbids.
        log = migration.fail_to_restart_replica(python)
        require("user name is empty" in log, f"Patroni waits for another reason: {log}")
        warnings = migration.warnings_of_refusals()
        require(warnings, "doctor does not warn of the refused calls")
        for text in ["client addr:127.0.0.1", "Cluster/MemberList", "upgrade", "Patroni"]:
            require(all(text in line for line in warnings), f"doctor does not say {text!r}")
        python = args.current
        migration.restart_patroni(python, "after the upgrade")
    else:
        migration.restart_patroni(python, "after the first restart")
        require(not migration.warnings_of_refusals(), "doctor warns of a client that works")
        wait("doctor to succeed", lambda: migration.ctl("doctor"))

    with migration.primary_survives("the finalization"):
        notice = migration.finalize()

    if python == args.old and case.has_password:
        # It reads "authentication is not enabled" only from the field `error`, which is now gone.
        require("Patroni" in notice, "finalize-migration did not warn of old Patroni")
        migration.fail_to_restart_replica(python)
        migration.restart_patroni(args.current, "after the upgrade")
    else:
        migration.restart_patroni(python, "after the second restart")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--oxetcd", type=Path, required=True)
    parser.add_argument("--old", required=True, help="a Python that has Patroni 3.0")
    parser.add_argument("--current", required=True, help="a Python that has a current Patroni")
    parser.add_argument(
        "--peers", type=Path, default="target/peers", help="where tests/upstream/build.sh builds",
    )
    parser.add_argument(
        "--logs", type=Path, default="target/nightly/patroni", help="where a failure's logs go",
    )
    parser.add_argument("--port", type=int, default=24100, help="the first of 40 free ports")
    parser.add_argument("--case", action="append", choices=CASES, help="the default is all")
    args = parser.parse_args()
    failed = []
    for name in args.case or CASES:
        say(f"--- {name}")
        try:
            with running(args.oxetcd, args.port, "etcd3", args.logs / name) as rig:
                migrate(rig, CASES[name], args)
            say(f"--- {name} passed")
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            failed.append(name)
    if failed:
        raise SystemExit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
