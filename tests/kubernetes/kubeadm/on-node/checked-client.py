#!/usr/bin/python3
"""A client that checks its acknowledged writes, and that all pods behind a Service are one cluster.

`run` writes numbered keys through the Service while the file `running` exists. It repeats a write
until that is acknowledged, and then adds a line to the file `acknowledged`. Meanwhile, it reads from
each Ready pod. `verify` waits for a complete cluster, and compares all data.

A request may fail. A response that lacks an acknowledged write ends the program at once.
"""

import argparse
import base64
import http.client
import itertools
import json
import ssl
import sys
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

ACKNOWLEDGED = Path("acknowledged")
RUNNING = Path("running")
PKI = "/etc/kubernetes/pki"


class Unavailable(Exception):
    """A failure that may pass."""


class Violation(Exception):
    """A response that one correct cluster cannot give."""


def key(number: int) -> str:
    """Returns the key of a write, which is also its value."""
    return base64.b64encode(f"/checked/{number:08}".encode()).decode()


def acknowledged() -> list[int]:
    """Returns the revision of each acknowledged write."""
    return [int(line) for line in ACKNOWLEDGED.read_text().split("\n")[:-1]]


def fetch(request: urllib.request.Request, tls: ssl.SSLContext) -> Any:
    """Uses a new connection each time, so that a Service spreads the requests over its pods."""
    try:
        with urllib.request.urlopen(request, timeout=5, context=tls) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise Unavailable(f"{request.full_url}: {error.code} {error.read()!r}") from error
    except (OSError, http.client.HTTPException) as error:
        raise Unavailable(f"{request.full_url}: {error}") from error


class Client:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.kubernetes = ssl.create_default_context(cafile=f"{PKI}/ca.crt")
        self.kubernetes.load_cert_chain(f"{PKI}/apiserver-kubelet-client.crt", f"{PKI}/apiserver-kubelet-client.key")
        self.tls = ssl.create_default_context(cafile=options.cacert)
        # Pods are reached by their addresses.
        self.tls.check_hostname = False
        if options.cert:
            self.tls.load_cert_chain(options.cert, options.key)
        self.tokens: dict[str, str] = {}

    def post(self, host: str, path: str, body: dict[str, Any], token: str = "") -> Any:
        url = f"{'https' if self.options.cacert else 'http'}://{host}:2379/v3/{path}"
        headers = {"Authorization": token} if token else {}
        return fetch(urllib.request.Request(url, json.dumps(body).encode(), headers), self.tls)

    def call(self, host: str, path: str, **body: Any) -> Any:
        """Sends a request, and logs in first if the last one failed."""
        token = self.tokens.pop(host, "")
        if self.options.password and not token:
            token = self.post(host, "auth/authenticate", {"name": "root", "password": self.options.password})["token"]
        response = self.post(host, path, body, token)
        self.tokens[host] = token
        return response

    def ready_pods(self) -> dict[str, str]:
        """Returns the names and addresses of the pods to which the Service sends clients."""
        url = (
            f"https://192.0.2.10:6443/apis/discovery.k8s.io/v1/namespaces/{self.options.namespace}"
            f"/endpointslices?labelSelector=kubernetes.io/service-name={self.options.service}"
        )
        return {
            endpoint["targetRef"]["name"]: endpoint["addresses"][0]
            for item in fetch(urllib.request.Request(url), self.kubernetes)["items"]
            for endpoint in item["endpoints"] or []
            if endpoint["conditions"]["ready"]
        }

    def read(self, pods: dict[str, str], values: bool) -> dict[str, Any]:
        """Checks the pods that respond, and returns the headers of their responses."""
        headers = {}
        for name, address in pods.items():
            count = len(acknowledged())
            try:
                response = self.call(address, "kv/range", key=key(0), range_end=key(count), count_only=not values)
            except Unavailable:
                if values:
                    raise
                continue
            if (found := int(response.get("count", 0))) != count:
                raise Violation(f"{name} is Ready with {found} of {count} acknowledged writes")
            if values and [pair["value"] for pair in response.get("kvs", [])] != [key(n) for n in range(count)]:
                raise Violation(f"{name} has values that were not written")
            headers[name] = response["header"]
        if len({header["cluster_id"] for header in headers.values()}) > 1:
            raise Violation(f"the Ready pods are in different clusters: {headers}")
        return headers

    def keep_reading(self) -> int:
        reads = 0
        while RUNNING.exists():
            try:
                reads += len(self.read(self.ready_pods(), values=False))
            except Unavailable:
                pass
            time.sleep(0.5)
        return reads

    def run(self) -> str:
        host = f"{self.options.service}.{self.options.namespace}.svc.cluster.local"
        revisions = acknowledged()
        times: list[float] = []
        failures = 0
        with ThreadPoolExecutor() as threads, ACKNOWLEDGED.open("a", buffering=1) as file:
            reader = threads.submit(self.keep_reading)
            try:
                while not reader.done():
                    time.sleep(0.1)
                    try:
                        response = self.call(host, "kv/put", key=key(len(revisions)), value=key(len(revisions)))
                    except Unavailable as error:
                        print(time.strftime("%T"), error, flush=True)
                        failures += bool(times)
                        continue
                    revision = int(response["header"]["revision"])
                    if revisions and revision <= revisions[-1]:
                        raise Violation(f"a write got revision {revision} after revision {revisions[-1]}")
                    revisions.append(revision)
                    times.append(time.monotonic())
                    file.write(f"{revision}\n")
            finally:
                RUNNING.unlink(missing_ok=True)
        reads = reader.result()
        if not reads:
            raise Violation("no Ready pod could be read")
        pause = max((after - before for before, after in itertools.pairwise(times)), default=0)
        return f"{len(times)} writes, {failures} failed attempts, longest pause {pause:.1f} s, {reads} checked reads"

    def compare(self) -> str:
        count, pods = len(acknowledged()), self.ready_pods()
        if len(pods) != self.options.members:
            raise Unavailable(f"the Ready pods are {sorted(pods)}")
        headers = self.read(pods, values=True)
        ids = {header["member_id"] for header in headers.values()}
        for name, address in pods.items():
            members = self.call(address, "cluster/member/list")["members"]
            if {member["ID"] for member in members} != ids or any(member.get("isLearner") for member in members):
                raise Unavailable(f"{name} has the members {members}")
        revision = min(int(header["revision"]) for header in headers.values())
        data = [
            self.call(address, "kv/range", key="AA==", range_end="AA==", revision=revision).get("kvs")
            for address in pods.values()
        ]
        if any(other != data[0] for other in data):
            raise Violation(f"the pods have different data at revision {revision}")
        return f"one cluster of {len(pods)} has all {count} acknowledged writes"

    def verify(self) -> str:
        end = time.monotonic() + self.options.patience
        while True:
            try:
                return self.compare()
            except Unavailable:
                if time.monotonic() > end:
                    raise
                time.sleep(0.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("namespace")
    parser.add_argument("service")
    parser.add_argument("mode", choices=["run", "verify"])
    parser.add_argument("--members", type=int, help="the size of the cluster that `verify` waits for")
    parser.add_argument("--patience", type=int, default=0, help="the seconds for which it waits")
    parser.add_argument("--password", help="the password of root")
    parser.add_argument("--cacert", help="use TLS with this CA")
    parser.add_argument("--cert")
    parser.add_argument("--key")
    options = parser.parse_args()
    client = Client(options)
    try:
        print(client.run() if options.mode == "run" else client.verify())
    except (Unavailable, Violation) as error:
        sys.exit(f"{type(error).__name__}: {error}")


if __name__ == "__main__":
    main()
