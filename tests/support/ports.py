"""Ports for programs that take a range."""

from __future__ import annotations

from tests.support.server_process import free_port


def free_ports(count: int) -> range:
    """Consecutive loopback ports, reserved as by `free_port`."""
    ports = range(0)
    while len(ports) < count:
        port = free_port()
        ports = range(ports.start if port == ports.stop else port, port + 1)
    return ports
