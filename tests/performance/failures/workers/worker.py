"""The worker for Python's etcd3. `faults/worker.go` has the protocol.

This library knows one endpoint, logs in once, and neither resumes watches nor renews leases. So
the worker does what applications must: after any error it makes a new client for the next endpoint.
"""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import etcd3  # type: ignore[import-not-found]

PAUSE_SECONDS = 1
# The clients would otherwise share their sockets, and the pauses between attempts to connect.
OPTIONS = [("grpc.use_local_subchannel_pool", 1)]


def report(kind: str, name: str, detail: object = "") -> None:
    text = repr(detail) if isinstance(detail, Exception) else str(detail)
    os.write(1, " ".join([kind, name, *text.split()]).encode() + b"\n")


class Connection:
    """A client that is replaced when it fails."""

    def __init__(self, user: str, endpoints: str, deadline: str = "0") -> None:
        self.user = user
        self.endpoints = itertools.cycle(endpoints.split(","))
        self.timeout = int(deadline) / 1000 or None
        self.lock = threading.Lock()
        self.current: Any = None

    def open(self) -> Any:
        host, port = next(self.endpoints).removeprefix("http://").split(":")
        password = os.environ.get("PASSWORD")
        user = password and self.user
        client = etcd3.client(host, port, timeout=self.timeout, user=user, password=password, grpc_options=OPTIONS)
        # gRPC refuses these without TLS. The library also sends the token as metadata.
        client.call_credentials = client.watcher._credentials = None
        return client

    @contextmanager
    def client(self) -> Iterator[Any]:
        with self.lock:
            client = self.current = self.current or self.open()
        try:
            yield client
        except Exception:
            with self.lock:
                if self.current is client:
                    self.current = None
                    client.close()
            raise

    def persist(self, name: str, action: Callable[[Any], Any]) -> Any:
        """Repeats the action until it returns."""
        while True:
            try:
                with self.client() as client:
                    return action(client)
            except Exception as error:  # noqa: BLE001
                report("interrupted", name, error)
                time.sleep(PAUSE_SECONDS)

    def keep_alive(self, ttl: str) -> None:
        lease = self.persist(self.user, lambda client: client.lease(int(ttl)).id)
        while self.persist(self.user, lambda client: list(client.refresh_lease(lease))[0]).TTL > 0:  # noqa: RUF015
            report("renewed", self.user)
            time.sleep(int(ttl) / 3)
        report("lost", self.user, "the lease has expired")

    def put(self, key: str) -> None:
        try:
            with self.client() as client:
                client.put(key, "")
            report("wrote", key)
        except Exception as error:  # noqa: BLE001
            report("failed", key, error)

    def watch(self, name: str) -> None:
        start = 1

        def follow(client: Any) -> None:
            nonlocal start
            events, _ = client.watch_prefix("feed/", start_revision=start)
            for event in events:
                report("event", name, event.mod_revision)
                start = event.mod_revision + 1

        self.persist(name, follow)
        report("ended", name, "the iterator is exhausted")


def spawn(target: Callable[[str], None], argument: str) -> None:
    threading.Thread(target=target, args=(argument,), daemon=True).start()


def main() -> None:
    settings: dict[str, tuple[str, str]] = {}
    writers: dict[str, Connection] = {}
    # A lease or watch has a connection of its own, because a watch on a closed client hangs.
    # It has no deadline, which is for writes alone, while the library applies a timeout to every call.
    for line in sys.stdin:
        match line.split():
            case ["connect", name, endpoints, deadline, ttl]:
                settings[name] = (name, endpoints)
                writers[name] = Connection(name, endpoints, deadline)
                spawn(Connection(*settings[name]).keep_alive, ttl)
            case ["put", name, key]:
                spawn(writers[name].put, key)
            case ["watch", name, watch]:
                spawn(Connection(*settings[name]).watch, watch)


if __name__ == "__main__":
    main()
