"""A router and its hosts. The router is this process's network namespace; it drops packets and tells nobody."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

TOOLS = ("unshare", "nsenter", "ip", "nft")


class Host(NamedTuple):
    """`enter` is what a command begins with to run there."""

    ip: str
    enter: tuple[str, ...]


class Drop(NamedTuple):
    """Packets from any of `sources` to any of `targets` that fit `match`, an nftables expression."""

    sources: Iterable[Host]
    targets: Iterable[Host]
    match: str = ""


def isolated(command: list[str]) -> list[str]:
    """`command` in new network, mount and PID namespaces. Whatever it starts or sets up ends with it."""
    as_root = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
    return ["unshare", *as_root, "--net", "--pid", "--mount-proc", "--fork", "--kill-child", *command]


def _run(*command: str, script: str = "") -> str:
    return subprocess.run(command, input=script, text=True, check=True, stdout=subprocess.PIPE).stdout


class Router:
    """Only for a process that was started by `isolated`. Its own packets to the hosts are never dropped."""

    def __init__(self, directory: Path, hosts: int) -> None:
        if os.getpid() != 1 or _run("ip", "route"):
            raise RuntimeError("this is not a new namespace: its network is left alone")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        _run("ip", "link", "set", "lo", "up")
        self.hosts = [self._add_host(directory / f"host-{number}", number) for number in range(1, hosts + 1)]

    @staticmethod
    def _add_host(namespace: Path, number: int) -> Host:
        namespace.touch()
        _run("unshare", f"--net={namespace}", "true")
        link, gateway = f"to{number}", f"192.168.{number}.1"
        host = Host(f"192.168.{number}.2", ("nsenter", f"--net={namespace}"))
        _run("ip", "link", "add", link, "type", "veth", "peer", "name", "uplink", "netns", str(namespace))
        _run("ip", "address", "add", f"{gateway}/24", "dev", link)
        _run("ip", "link", "set", link, "up")
        inside = [
            "link set lo up",
            f"address add {host.ip}/24 dev uplink",
            "link set uplink gso_max_segs 1 up",  # else the router sees packets of 64 KiB
            f"route add default via {gateway}",
        ]
        _run(*host.enter, "ip", "-batch", "-", script="\n".join(inside))
        return host

    def drop(self, drops: Iterable[Drop]) -> None:
        """Drop these packets from now on, and no others."""
        script = [
            "add table ip partitions",
            "add chain ip partitions routed { type filter hook forward priority filter; }",
            "flush chain ip partitions routed",
        ]
        for sources, targets, match in drops:
            source, target = (",".join(host.ip for host in hosts) for hosts in (sources, targets))
            script.append(f"add rule ip partitions routed ip saddr {{{source}}} ip daddr {{{target}}} {match} drop")
        _run("nft", "--file", "-", script="\n".join(script) + "\n")
