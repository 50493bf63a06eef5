"""A private network that behaves like a user's machine, with the settings of `tests/launcher/network.go`."""

import ctypes
import os
import socket
import subprocess
from pathlib import Path

CLONE_NEWNET = 0x40000000
CONGESTION_CONTROL = os.environ.get("OXETCD_TEST_CONGESTION") or "cubic"


def isolate() -> None:
    """Moves this process, which must have one thread, into a new network namespace."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "failed to create a network namespace, which needs root")

    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    Path("/proc/sys/net/ipv4/tcp_rmem").write_text("4096 131072 6291456")
    Path("/proc/sys/net/ipv4/tcp_wmem").write_text("4096 16384 4194304")
    for addresses in ("127.0.0.0/8", "127.0.0.1"):
        route = ["local", addresses, "dev", "lo", "table", "local", "src", "127.0.0.1"]
        subprocess.check_call(["ip", "route", "replace", *route, "congctl", CONGESTION_CONTROL])

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as connection:
        found = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0").decode()
    if found != CONGESTION_CONTROL:
        raise OSError(f"a connection uses the congestion control {found} instead of {CONGESTION_CONTROL}")
