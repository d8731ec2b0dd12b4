"""What the LLM provider publishes: its limits and its SDK."""

import asyncio
import contextlib
import json
from dataclasses import dataclass
from urllib.parse import urlsplit

ACCOUNT_CONCURRENCY = 18
"""Concurrent calls of all tenants together."""

TENANT_CONCURRENCY = 14
"""Concurrent calls of one tenant."""

TENANT_TOKENS = 500_000
"""Tokens of one tenant within any `WINDOW`."""

WINDOW = 10.0
"""In seconds. Real providers use a minute; a shorter window gives a short run enough of them."""


@dataclass
class Reply:
    summary: str
    tokens: int


class RateLimitError(Exception):
    """The provider has answered 429, and charged nothing."""

    def __init__(self, retry_after: float) -> None:
        super().__init__(f"too many requests; retry after {retry_after} s")
        self.retry_after = retry_after


async def summarize(url: str, *, tenant: str, text: str, attempt: int) -> Reply:
    """Calls the LLM. This uses plain streams, because httpx would double the CPU time of a worker."""
    address = urlsplit(url)
    reader, writer = await asyncio.open_connection(address.hostname, address.port)
    with contextlib.closing(writer):
        request = json.dumps({"tenant": tenant, "text": text, "attempt": attempt})
        head = f"POST /summaries HTTP/1.1\r\nHost: {address.netloc}\r\nContent-Length: {len(request)}"
        writer.write(f"{head}\r\n\r\n{request}".encode())
        status, headers, body = await read_message(reader)
    match status.split()[1]:
        case "200":
            return Reply(**json.loads(body))
        case "429":
            raise RateLimitError(float(headers["retry-after"]))
    raise RuntimeError(f"{url} answered {status}; check that it is the address of mock_llm.py")


async def read_message(reader: asyncio.StreamReader) -> tuple[str, dict[str, str], bytes]:
    """Returns the first line, the headers and the body of an HTTP request or response."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    headers = dict(line.lower().split(": ", 1) for line in lines)
    return first, headers, await reader.readexactly(int(headers.get("content-length", 0)))
