#!/usr/bin/env python3
"""Stands in for kubelets and users. The API server is named by $API, $API_CA and $API_CERT.

fake.py kubelets N     N nodes that renew their leases, run the pods bound to them and report events, until stopped
fake.py churn NS N     N writes by four clients: a watch must replay to the list, and a list must show the write before it
fake.py steady NAME    five clients that each write and read a ConfigMap twice a second, until stopped
"""

import base64
import hashlib
import http.client
import json
import os
import queue
import random
import ssl
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

Json = dict[str, Any]

TLS = ssl.create_default_context(cafile=os.environ["API_CA"])
TLS.load_cert_chain(os.environ["API_CERT"])
MERGE = "application/strategic-merge-patch+json"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
BROKEN = (OSError, http.client.HTTPException, ValueError)
local = threading.local()


def connect(timeout: float) -> http.client.HTTPSConnection:
    return http.client.HTTPSConnection(os.environ["API"], context=TLS, timeout=timeout)


def call(method: str, path: str, body: Json | None = None, kind: str = "application/json") -> tuple[int, Json]:
    """Returns the status and the response. Retries for two minutes while the server is down or fails."""
    for _ in range(120):
        try:
            local.link = getattr(local, "link", None) or connect(70)
            local.link.request(
                method,
                path,
                json.dumps(body).encode() if body else None,
                {"Content-Type": kind, "User-Agent": "kubelet"},
            )
            response = local.link.getresponse()
            data = json.loads(response.read())
            if response.status < 500 and response.status != 429:
                return response.status, data
        except BROKEN:
            local.link = None
        time.sleep(1)
    return 599, {}


def watch(path: str, version: str) -> Iterator[Json]:
    link = connect(600)
    link.request("GET", f"{path}?watch=1&resourceVersion={version}")
    for line in link.getresponse():
        yield json.loads(line)


def now(fraction: str = "") -> str:
    return datetime.now(UTC).strftime(f"%Y-%m-%dT%H:%M:%S{fraction}Z")


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def register(number: int) -> str:
    name, capacity = (
        f"node-{number:03}",
        {"cpu": "32", "memory": "131072000Ki", "pods": "110", "ephemeral-storage": "203070420Ki"},
    )
    states = {"MemoryPressure": "False", "DiskPressure": "False", "PIDPressure": "False", "Ready": "True"}
    status = {
        "capacity": capacity,
        "allocatable": capacity,
        "conditions": [
            {
                "type": k,
                "status": v,
                "reason": f"Kubelet{k}",
                "message": f"kubelet reports {k} as {v}",
                "lastHeartbeatTime": now(),
                "lastTransitionTime": now(),
            }
            for k, v in states.items()
        ],
        "addresses": [{"type": "Hostname", "address": name}],
        "nodeInfo": {
            "machineID": digest(name)[:32],
            "bootID": digest(name)[32:],
            "kubeletVersion": "v1.34.3",
            "operatingSystem": "linux",
            "architecture": "amd64",
        },
        "images": [
            {
                "names": [f"registry.example/app-{i}@sha256:{digest(str(i))}", f"registry.example/app-{i}:1.{i}"],
                "sizeBytes": 31000000 + i,
            }
            for i in range(20)
        ],
    }
    labels = {
        "kubernetes.io/hostname": name,
        "kubernetes.io/os": "linux",
        "topology.kubernetes.io/zone": f"zone-{number % 3}",
    }
    if call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})[0] == 409:
        call("PATCH", f"/api/v1/nodes/{name}/status", {"status": status}, MERGE)
    return name


def renew(numbers: range) -> None:
    """As a kubelet: a PUT of the lease that it last wrote, every 10 s; after a refusal it reads or creates it."""
    names = {n: register(n) for n in numbers}
    held: dict[str, Json] = {}
    while True:
        for number, name in names.items():
            began, code = time.time(), 0
            if name in held:
                held[name]["spec"]["renewTime"] = now(".%f")
                code, lease = call("PUT", f"{LEASES}/{name}", held.pop(name))
            if code != 200:
                if code:
                    register(number)
                code, lease = call("GET", f"{LEASES}/{name}")
            if code == 404:
                spec = {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": now(".%f")}
                code, lease = call("POST", LEASES, {"metadata": {"name": name}, "spec": spec})
            if code < 300:
                held[name] = lease
            time.sleep(max(0, 10 / len(names) - (time.time() - began)))


def event(pod: Json, reason: str) -> None:
    meta = pod["metadata"]
    call(
        "POST",
        f"/api/v1/namespaces/{meta['namespace']}/events",
        {
            "metadata": {"name": f"{meta['name']}.{time.time_ns():x}"},
            "reason": reason,
            "type": "Normal",
            "count": 1,
            "message": f"{reason} container of image {pod['spec']['containers'][0]['image']}",
            "firstTimestamp": now(),
            "lastTimestamp": now(),
            "involvedObject": {
                "apiVersion": "v1",
                "kind": "Pod",
                **{k: meta[k] for k in ("namespace", "name", "uid", "resourceVersion")},
            },
            "source": {"component": "kubelet", "host": pod["spec"]["nodeName"]},
        },
    )


def report(pod: Json, phase: str) -> None:
    meta, ready = pod["metadata"], phase == "Running"
    state = {
        "Pending": {"waiting": {"reason": "ContainerCreating"}},
        "Running": {"running": {"startedAt": now()}},
        "Succeeded": {"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": now(), "finishedAt": now()}},
    }[phase]
    status = {
        "phase": phase,
        "startTime": pod["status"].get("startTime", now()),
        "conditions": [
            {"type": k, "status": str(ready or k == "Initialized"), "lastTransitionTime": now()}
            for k in ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady")
        ],
        "containerStatuses": [
            {
                "name": c["name"],
                "image": c["image"],
                "imageID": f"{c['image']}@sha256:{digest(c['image'])}",
                "ready": ready,
                "started": ready,
                "containerID": f"containerd://{digest(meta['uid'])}",
                "restartCount": 0,
                "state": state,
            }
            for c in pod["spec"]["containers"]
        ],
    }
    if ready:
        status["podIP"] = "10." + ".".join(str(1 + b % 250) for b in bytes.fromhex(digest(meta["uid"]))[:3])
    call(
        "PATCH",
        f"/api/v1/namespaces/{meta['namespace']}/pods/{meta['name']}/status",
        {"metadata": {"uid": meta["uid"]}, "status": status},
        MERGE,
    )


def next_step(pod: Json) -> str | None:
    if not pod["spec"].get("nodeName"):
        return None
    if "deletionTimestamp" in pod["metadata"]:
        return "end"
    if pod["status"]["phase"] == "Pending":
        return "run"
    return "finish" if pod["status"]["phase"] == "Running" and pod["spec"]["restartPolicy"] != "Always" else None


def work(jobs: queue.Queue[tuple[str, Json]]) -> None:
    while True:
        step, pod = jobs.get()
        meta = pod["metadata"]
        if step == "run":
            report(pod, "Pending")
            event(pod, "Started")
            report(pod, "Running")
        elif pod["status"]["phase"] == "Running":
            report(pod, "Succeeded")
        if step == "end":
            call(
                "DELETE",
                f"/api/v1/namespaces/{meta['namespace']}/pods/{meta['name']}",
                {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}},
            )


def kubelets(count: int) -> None:
    jobs: queue.Queue[tuple[str, Json]] = queue.Queue()
    for first in range(min(20, count)):
        threading.Thread(target=renew, args=(range(first, count, 20),), daemon=True).start()
    for _ in range(50):
        threading.Thread(target=work, args=(jobs,), daemon=True).start()

    def see(pod: Json) -> None:
        step, uid = next_step(pod), pod["metadata"]["uid"]
        if not step:
            # A restored pod has the UID of one that has ended, and may end again.
            done.pop(uid, None)
        elif done.get(uid) != step:
            done[uid] = step
            jobs.put((step, pod))

    done: dict[str, str] = {}
    version = None
    while True:
        try:
            if not version:
                pods = call("GET", "/api/v1/pods")[1]
                version = pods.get("metadata", {}).get("resourceVersion")
                for pod in pods.get("items", []):
                    see(pod)
            for change in watch("/api/v1/pods", version) if version else []:
                version = (
                    change.get("object", {}).get("metadata", {}).get("resourceVersion")
                )  # none in an error: list again
                if change.get("type") in ("ADDED", "MODIFIED"):
                    see(change["object"])
        except BROKEN:
            pass
        time.sleep(1)


def versions(items: list[Json]) -> dict[str, str]:
    return {i["metadata"]["name"]: i["metadata"]["resourceVersion"] for i in items}


def churn(namespace: str, count: int) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    first = call("GET", path)[1]

    def write(number: int) -> None:
        name = f"churn-{number}"
        assert (
            call("POST", path, {"metadata": {"name": name}, "data": {"a": base64.b64encode(os.urandom(300)).decode()}})[
                0
            ]
            == 201
        )
        written = call("PATCH", f"{path}/{name}", {"data": {"b": "2"}}, MERGE)[1]
        assert versions(call("GET", f"{path}?fieldSelector=metadata.name={name}")[1]["items"]) == versions([written]), (
            "a list is older than a write"
        )
        assert number % 2 or call("DELETE", f"{path}/{name}")[0] == 200

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(count)))
    call("POST", path, {"metadata": {"name": "churn-end"}})
    seen, last = versions(first["items"]), 0
    for change in watch(path, first["metadata"]["resourceVersion"]):
        ((name, version),) = versions([change["object"]]).items()
        assert int(version) > last, "events are out of order"
        last, seen[name] = int(version), version
        if change["type"] == "DELETED":
            del seen[name]
        if name == "churn-end":
            break
    assert seen == versions(call("GET", path)[1]["items"]), "the watch does not replay to the list"


def steady(prefix: str) -> None:
    path = "/api/v1/namespaces/default/configmaps"

    def client(name: str) -> None:
        call("POST", path, {"metadata": {"name": name}})
        while True:
            call("PATCH", f"{path}/{name}", {"data": {"time": now(".%f")}}, MERGE)
            call("GET", f"{path}/{name}")
            # Random pauses spread the clients out again after they have all waited for an election.
            time.sleep(random.random())

    for number in range(5):
        threading.Thread(target=client, args=(f"{prefix}-{number}",)).start()


if __name__ == "__main__":
    if sys.argv[1] == "kubelets":
        kubelets(int(sys.argv[2]))
    elif sys.argv[1] == "steady":
        steady(sys.argv[2])
    else:
        churn(sys.argv[2], int(sys.argv[3]))
