"""Runs three members and PostgreSQL servers under Patroni on the loopback address.

PostgreSQL is taken from `PGBIN`, or is the newest below /usr/lib/postgresql. If the test runs as
root, Patroni runs as the user `postgres`, which must be able to read its installation.
"""

import json
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

MEMBERS = ["m0", "m1", "m2"]
# The seconds after which Patroni takes a silent primary for dead. This is its default.
TTL = 30
# The seconds that one step may take on a busy machine.
PATIENCE = 180
STARTED = time.monotonic()

T = TypeVar("T")


class Failure(Exception):
    """Something has happened that must not, or has not happened in time."""


class CommandError(Exception):
    """A program has ended with an error."""


def say(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:6.1f} s] {text}", flush=True)


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failure(otherwise)


def wait(what: str, probe: Callable[[], T | None]) -> T:
    """Repeats a probe until it returns a true value, and returns that."""
    end = time.monotonic() + PATIENCE
    last = None
    while time.monotonic() < end:
        try:
            if found := probe():
                return found
        except (OSError, ValueError, CommandError) as error:
            last = error
        time.sleep(0.5)
    raise Failure(f"waited {PATIENCE} s in vain for {what} (last error: {last})")


def run(*words: str | Path, check: bool = True) -> str:
    """Returns all that a program prints."""
    done = subprocess.run(
        words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, timeout=PATIENCE, check=False,
    )
    if check and done.returncode != 0:
        raise CommandError(f"{' '.join(map(str, words))}: {done.stdout}")
    return done.stdout.strip()


def request(url: str, body: object = None, timeout: int = 10) -> bytes:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(url, data, timeout) as response:
        return response.read()


def end_process(name: str, process: subprocess.Popen[bytes], how: signal.Signals) -> None:
    """Ends a process with a signal, and fails if it had ended before."""
    require(process.poll() is None, f"{name} had exited with {process.returncode} before {how.name}")
    process.send_signal(how)
    process.wait(PATIENCE)


def postgres_directory() -> Path:
    if "PGBIN" in os.environ:
        return Path(os.environ["PGBIN"])
    found = list(Path("/usr/lib/postgresql").glob("*/bin"))
    require(found, "PostgreSQL is not installed, and PGBIN is not set")
    return max(found, key=lambda directory: float(directory.parent.name))


class Rig:
    """The members `m0` to `m2` and the databases `pg0` and up, on 40 ports from `port`."""

    def __init__(self, oxetcd: Path, port: int, api: str) -> None:
        self.port = port
        self.api = api
        self.postgres = postgres_directory()
        self.members: dict[str, subprocess.Popen[bytes]] = {}
        self.agents: dict[str, subprocess.Popen[bytes]] = {}
        # The user name and password of Patroni.
        self.login: dict[str, str] = {}
        # The rows that every database must have.
        self.rows: list[str] = []
        self.dir = Path(tempfile.mkdtemp(prefix="patroni-"))
        self.as_user: dict[str, Any] = {}
        if os.geteuid() == 0:
            user = pwd.getpwnam("postgres")
            os.chown(self.dir, user.pw_uid, user.pw_gid)
            self.as_user = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
        for tool in ["etcd", "etcdctl", "etcdutl"]:
            (self.dir / tool).symlink_to(oxetcd.resolve())
        self.oxetcd = self.dir / "etcd"

    def port_of(self, name: str, offset: int) -> int:
        return self.port + offset + int(name[-1])

    def client_address(self, member: str) -> str:
        return f"127.0.0.1:{self.port_of(member, 0)}"

    def peer_url(self, member: str) -> str:
        return f"http://127.0.0.1:{self.port_of(member, 10)}"

    def database_port(self, database: str) -> int:
        return self.port_of(database, 20)

    def rest_address(self, database: str) -> str:
        return f"127.0.0.1:{self.port_of(database, 30)}"

    def log(self, name: str) -> Path:
        return self.dir / f"{name}.log"

    def start_member(self, member: str, etcd: Path) -> None:
        peer = self.peer_url(member)
        client = f"http://{self.client_address(member)}"
        cluster = ",".join(f"{name}={self.peer_url(name)}" for name in MEMBERS)
        line = [
            str(etcd), f"--name={member}", f"--data-dir={self.dir / member}",
            f"--initial-cluster={cluster}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
        ]
        if self.api == "etcd":
            line.append("--enable-v2")
        with self.log(member).open("ab") as log:
            self.members[member] = subprocess.Popen(line, stdout=log, stderr=log)

    def stop_member(self, member: str, how: signal.Signals) -> None:
        end_process(member, self.members[member], how)
        del self.members[member]

    def ctl(self, *words: str, check: bool = True) -> str:
        """Runs oxetcd's etcdctl against the members that run."""
        endpoints = ",".join(map(self.client_address, self.members))
        flags = [f"--endpoints={endpoints}", "--dial-timeout=20s", "--command-timeout=60s"]
        return run(self.dir / "etcdctl", *flags, *words, check=check)

    def leading_member(self, *flags: str) -> str | None:
        for row in json.loads(self.ctl(*flags, "endpoint", "status", "-w", "json")):
            if row["Status"].get("leader") == row["Status"]["header"]["member_id"]:
                return next(it for it in MEMBERS if self.client_address(it) == row["Endpoint"])
        return None

    def start_agent(self, database: str, python: str) -> None:
        """Starts the Patroni that is installed for the interpreter `python`."""
        rest = self.rest_address(database)
        address = f"127.0.0.1:{self.database_port(database)}"
        config = {
            "scope": "demo",
            "name": database,
            "restapi": {"listen": rest, "connect_address": rest},
            self.api: {"hosts": list(map(self.client_address, MEMBERS)), **self.login},
            "bootstrap": {
                "dcs": {
                    "ttl": TTL, "loop_wait": 2, "retry_timeout": 10,
                    "postgresql": {"use_pg_rewind": True},
                },
                "initdb": [{"encoding": "UTF8"}, "data-checksums", "no-sync"],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self.dir / database),
                "bin_dir": str(self.postgres),
                "pgpass": str(self.dir / f"{database}.pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "p"},
                    "replication": {"username": "replicator", "password": "p"},
                    "rewind": {"username": "rewinder", "password": "p"},
                },
                "pg_hba": [f"host {it} all 127.0.0.1/32 md5" for it in ["all", "replication"]],
                "parameters": {"unix_socket_directories": str(self.dir), "shared_buffers": "16MB"},
            },
        }
        # JSON is a subset of YAML.
        path = self.dir / f"{database}.yml"
        path.write_text(json.dumps(config))
        with self.log(database).open("ab") as log:
            self.agents[database] = subprocess.Popen(
                [python, "-m", "patroni", path], stdout=log, stderr=log, cwd=self.dir,
                env={**os.environ, "HOME": str(self.dir), "LC_ALL": "C"}, **self.as_user,
            )

    def stop_agent(self, database: str) -> None:
        """Stops Patroni, which stops its PostgreSQL."""
        end_process(f"the Patroni of {database}", self.agents[database], signal.SIGTERM)
        del self.agents[database]

    def postmaster(self, database: str) -> int | None:
        """Returns the process ID of PostgreSQL, unless it is stopped."""
        try:
            return int((self.dir / database / "postmaster.pid").read_text().partition("\n")[0])
        except (FileNotFoundError, ValueError):
            return None

    def crash_primary(self, database: str) -> None:
        """Kills Patroni and its PostgreSQL, and fails unless they were serving as the primary."""
        wait(f"{database} to be the primary", lambda: self.primary() == database)
        require(self.postmaster(database), f"{database} has no PostgreSQL to kill")
        self.kill_database(database, signal.SIGKILL)

    def kill_database(self, database: str, how: signal.Signals) -> None:
        """Kills Patroni, and sends a signal to its PostgreSQL."""
        agent = self.agents.pop(database)
        agent.kill()
        agent.wait()
        if postmaster := self.postmaster(database):
            with suppress(ProcessLookupError):
                os.kill(postmaster, how)
            wait("PostgreSQL to end", lambda: not Path(f"/proc/{postmaster}").exists())

    def primary(self) -> str | None:
        """Returns the database whose Patroni says that it is the primary."""
        found = []
        for database in self.agents:
            with suppress(OSError):
                request(f"http://{self.rest_address(database)}/primary")
                found.append(database)
        require(len(found) <= 1, f"there are two primaries at once: {found}")
        return found[0] if found else None

    def sql(self, database: str, text: str) -> str:
        url = f"postgresql://postgres:p@127.0.0.1:{self.database_port(database)}/postgres"
        return run(self.postgres / "psql", "-XAt", "-c", text, f"{url}?connect_timeout=10")

    def write(self, primary: str, row: str) -> None:
        """Writes a row, and waits until every database under a running Patroni has all rows."""
        self.sql(primary, "create table if not exists t (n serial, v text)")
        self.sql(primary, f"insert into t (v) values ('{row}')")
        self.rows.append(row)
        select = "select v from t order by n"
        wait(
            f"all databases to have {self.rows}",
            lambda: all(self.sql(it, select).splitlines() == self.rows for it in self.agents),
        )
        say(f"wrote {row!r} to {primary}, and read it from {', '.join(sorted(self.agents))}")

    def settle(self) -> str:
        """Waits for a primary from which all other databases stream, and returns it."""
        def find() -> str | None:
            primary = self.primary()
            if primary is None or self.sql(primary, "select pg_is_in_recovery()") != "f":
                return None
            count = "select count(*) from pg_stat_replication where state = 'streaming'"
            count += " and application_name in ('" + "', '".join(self.agents) + "')"
            return primary if int(self.sql(primary, count)) == len(self.agents) - 1 else None

        return wait("a primary with all its replicas", find)

    def stop(self) -> None:
        for process in self.members.values():
            process.kill()
            process.wait()
        for database in list(self.agents):
            self.kill_database(database, signal.SIGQUIT)


@contextmanager
def running(oxetcd: Path, port: int, api: str, logs: Path | None = None) -> Iterator[Rig]:
    """Provides a rig and stops it. After a failure, its logs are copied to `logs`, or else kept."""
    rig = Rig(oxetcd, port, api)
    try:
        try:
            yield rig
        finally:
            rig.stop()
    except BaseException:
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
            for log in rig.dir.glob("*.log"):
                shutil.copy(log, logs)
            shutil.rmtree(rig.dir, ignore_errors=True)
        say(f"the logs are in {logs or rig.dir}")
        raise
    shutil.rmtree(rig.dir, ignore_errors=True)
