"""Decides where clients connect if the configuration does not say: a standalone server stays on loopback."""

from __future__ import annotations

import os
from dataclasses import replace

from znoded.config.schema import Config

#: Set by the image's entry point. No published port reaches a container's loopback interface.
IMAGE_VARIABLE = "ZNODED_IN_IMAGE"
#: A listener on `localhost` binds 127.0.0.1 and, if the machine has it, ::1.
_LOOPBACK = ("tcp:2181:interface=localhost",)
_HOW_TO_OPEN = (
    "client.listen is not set, so port 2181 serves only this machine; "
    'to serve others, give --client :2181 or set client.listen = [":2181"]'
)


def with_default_listener(config: Config, has_file: bool) -> Config:
    """Return `config`, for which nobody set `client.listen`, with the default for its kind of server.

    Members of a cluster and proxies exist to serve other machines, and so does a file in the image.
    """
    if config.cluster.members or config.is_proxy or (has_file and os.environ.get(IMAGE_VARIABLE)):
        return config
    return replace(config, client=replace(config.client, listen=_LOOPBACK))


def how_to_open(config: Config) -> list[str]:
    """Return a line on how to serve other machines if the server is on loopback by default, and not by choice."""
    return [_HOW_TO_OPEN] if config.client.listen is _LOOPBACK else []
