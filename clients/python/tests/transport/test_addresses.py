"""A host name with several addresses."""

import asyncio
import contextlib
import socket
from typing import Any

import pytest
from fakes import QUICK

from willow_client import AsyncClient, ServerError, testing
from willow_client._transport.http import happy_eyeballs


def resolve_to(monkeypatch: pytest.MonkeyPatch, *addresses: tuple[str, int]) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address) for address in addresses]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
    monkeypatch.setenv("no_proxy", "*")


@pytest.mark.asyncio
async def test_a_silent_address_does_not_hold_up_the_next(
    server: testing.Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect, abandoned = happy_eyeballs.connect, asyncio.Event()

    async def first_is_silent(*address: Any) -> socket.socket:
        if address[-1][1] == 0:
            try:
                await asyncio.Event().wait()
            finally:
                abandoned.set()
        return await connect(*address)

    host, port = server.url.removeprefix("http://").split(":")
    monkeypatch.setattr(happy_eyeballs, "connect", first_is_silent)
    resolve_to(monkeypatch, (host, 0), (host, int(port)))
    async with AsyncClient(f"http://localhost:{port}") as client:
        assert (await client.spaces.list())["spaces"]
    await asyncio.wait_for(abandoned.wait(), 60)


@pytest.mark.asyncio
async def test_the_error_names_each_address(monkeypatch: pytest.MonkeyPatch) -> None:
    with contextlib.ExitStack() as stack:
        closed = [stack.enter_context(socket.socket()) for _ in range(2)]
        for each in closed:
            each.bind(("127.0.0.1", 0))
        first, second = (each.getsockname() for each in closed)
        resolve_to(monkeypatch, first, second)
        async with AsyncClient(f"http://localhost:{first[1]}", retry=QUICK) as client:
            with pytest.raises(ServerError, match=f"{first[1]}.*; .*{second[1]}"):
                await client.spaces.list()
