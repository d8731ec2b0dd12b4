"""Reads the environment variables of the command line."""

from __future__ import annotations

import os
from typing import Any

from ._calls.core import Options
from ._transport.certificates import TlsOptions

VARIABLES = {"ca_file": "WILLOW_CA_FILE", "client_cert": "WILLOW_CLIENT_CERT", "client_key": "WILLOW_CLIENT_KEY"}
TOKENS = {"token_file": "WILLOW_TOKEN_FILE", "token": "WILLOW_TOKEN"}
"""The first one counts."""


class AllOptions(Options, TlsOptions, total=False):
    """The options of both clients, except `http`."""


def servers() -> str:
    return os.environ.get("WILLOW_SERVER") or "http://127.0.0.1:7070"


def space() -> str:
    return os.environ.get("WILLOW_SPACE", "")


def options(given: AllOptions) -> dict[str, Any]:
    """Adds to these options what the environment has. An empty variable counts as none."""
    found = {name: os.environ[variable] for name, variable in VARIABLES.items() if os.environ.get(variable)}
    if ("client_cert" in found) != ("client_key" in found) and not {"client_cert", "client_key"} & given.keys():
        raise ValueError("WILLOW_CLIENT_CERT and WILLOW_CLIENT_KEY belong together; set both")
    if not TOKENS.keys() & given.keys():
        tokens = [(name, os.environ[variable]) for name, variable in TOKENS.items() if os.environ.get(variable)]
        found |= dict(tokens[:1])
    return {**found, **given}
