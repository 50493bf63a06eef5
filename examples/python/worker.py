"""Registers a name under a lease, and watches all workers."""

import json
import sys
import threading
import time
from base64 import b64decode, b64encode

import etcd3gw
from etcd3gw.exceptions import Etcd3Exception

TTL = 30
# "0" is the byte after "/", so this range is the prefix.
WORKERS = {
    "key": b64encode(b"/workers/").decode(),
    "range_end": b64encode(b"/workers0").decode(),
}


def follow(client: etcd3gw.Etcd3Client, seen: int) -> int:
    """Prints the changes after revision seen, and returns where to resume."""
    try:
        if seen == 0:
            listing = client.post(client.get_url("/kv/range"), json=WORKERS)
            for kv in listing.get("kvs", []):
                print("LIST", b64decode(kv["key"]).decode())
            seen = int(listing["header"]["revision"])
        url = client.get_url("/watch")
        request = {"create_request": WORKERS | {"start_revision": str(seen + 1)}}
        # After a quiet minute, this reconnects, in case the connection has died.
        with client.session.post(url, json=request, stream=True, timeout=60) as response:
            response.raise_for_status()
            for line in response.iter_lines():
                result = json.loads(line).get("result", {})
                if "compact_revision" in result:
                    print("compacted")
                    return 0
                if not result or result.get("canceled"):
                    print(line.decode(), file=sys.stderr)
                    break
                for event in result.get("events", []):
                    print(event.get("type", "PUT"), b64decode(event["kv"]["key"]).decode())
                    seen = int(event["kv"]["mod_revision"])
    except (Etcd3Exception, OSError) as error:
        print(repr(error), file=sys.stderr)
    return seen


def work(client: etcd3gw.Etcd3Client, key: str, lease: etcd3gw.Lease) -> None:
    while not client.create(key, "python", lease):
        print("waiting for", key)
        time.sleep(2)
    seen = 0
    while True:
        seen = follow(client, seen)
        time.sleep(1)


def main(name: str) -> None:
    client = etcd3gw.client(host="127.0.0.1", port=2379, timeout=3)
    expiry = time.monotonic() + TTL
    lease = client.lease(TTL)
    worker = threading.Thread(target=work, args=(client, f"/workers/{name}", lease), daemon=True)
    worker.start()
    while worker.is_alive() and time.monotonic() < expiry:
        time.sleep(2)
        try:
            # This returns the TTL, or -1 if the lease is gone.
            expiry = time.monotonic() + lease.refresh()
        except Etcd3Exception as error:
            print(repr(error), file=sys.stderr)
    sys.exit("lost the lease" if worker.is_alive() else "the worker failed")


if __name__ == "__main__":
    main(sys.argv[1])
