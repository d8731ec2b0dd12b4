"""TLS settings: the trusted CAs, and the client certificate."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import TypedDict

import httpx


class TlsOptions(TypedDict, total=False):
    """The options of both clients for TLS."""

    ca_file: str | Path
    """A PEM or DER file with the CA of the servers. Without it, the client trusts the usual CAs."""
    client_cert: str | Path
    """A PEM file with a certificate that proves who you are. It needs a `client_key`."""
    client_key: str | Path
    """A PEM file with the private key of this certificate."""


class Certificates:
    """Makes settings for connections. A forked process needs new ones."""

    def __init__(self, ca_file: str | Path | None, cert: str | Path | None, key: str | Path | None) -> None:
        authorities = Path(ca_file).read_bytes() if ca_file else b""
        is_text = b"-----BEGIN" in authorities
        self._authorities = authorities.decode("ascii", "ignore") if is_text else authorities
        if (cert is None) != (key is None):
            raise ValueError("client_cert= and client_key= belong together; give both")
        # The process may go to another folder before it forks.
        self._pair = (Path(cert).absolute(), Path(key).absolute()) if cert and key else None
        self._ca_file, self._is_default = ca_file, not ca_file and not cert

    @property
    def is_default(self) -> bool:
        """Whether all settings are the defaults."""
        return self._is_default

    def context(self) -> ssl.SSLContext:
        if self._ca_file:
            try:
                # Without any data, ssl would trust the usual CAs.
                context = ssl.create_default_context(cadata=self._authorities or "nothing")
            except ssl.SSLError as error:
                raise ValueError(f"the CA file {self._ca_file} has no certificate in PEM or DER format") from error
        else:
            context = httpx.create_ssl_context()
        if self._pair:
            cert, key = self._pair
            for file in self._pair:
                # The error of ssl would not name it.
                file.open().close()
            try:
                # Without a password, ssl would ask for one on the terminal.
                context.load_cert_chain(cert, key, password="")
            except ssl.SSLError as error:
                needed = "a certificate and its private key, as PEM files without a password"
                raise ValueError(f"{cert} and {key} are not {needed}") from error
        return context
