"""Verifies the symmetric signatures of Standard Webhooks."""

import base64
import contextlib
import hmac
import re
import time
from collections.abc import Mapping, Sequence

TOLERANCE = 300
"""By how many seconds the timestamp of a request may differ from the clock."""


def keys_of(secrets: str | Sequence[str]) -> list[bytes]:
    """One string can have several secrets, as the lines of a secret file."""
    return [key_of(secret) for secret in (secrets.split() if isinstance(secrets, str) else secrets)]


def key_of(secret: object) -> bytes:
    if isinstance(secret, str) and (match := re.fullmatch(r"whsec_([A-Za-z0-9+/]+)=*", secret.strip())):
        with contextlib.suppress(ValueError):
            return base64.b64decode(f"{match[1]}==")
    raise ValueError("a secret is not valid; give whsec_ followed by base64, as in the worker's --secret-file")


def why_unverified(keys: Sequence[bytes], body: bytes, headers: Mapping[str, str]) -> str | None:
    """Returns why a request is refused, if it is. The names of the headers are in lower case."""
    id, timestamp, signatures = (headers.get(f"webhook-{name}", "") for name in ("id", "timestamp", "signature"))
    if not (id and timestamp and signatures):
        return "the request is not signed; give the worker a --secret-file"
    if not re.fullmatch(r"[0-9]{1,12}", timestamp) or abs(time.time() - int(timestamp)) > TOLERANCE:
        return "the timestamp of the request is not within 5 minutes of the handler's clock; check both clocks"
    content = f"{id}.{timestamp}.".encode(errors="replace") + body
    expected = [b"v1," + base64.b64encode(hmac.digest(key, content, "sha256")) for key in keys]
    if any(
        hmac.compare_digest(one, given) for given in signatures.encode(errors="replace").split() for one in expected
    ):
        return None
    return "no signature matches; give the worker and the handler the same secret, and pass the body unchanged"
