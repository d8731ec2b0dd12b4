"""How clients find their servers, and prove who they are."""

import asyncio
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from fakes import answers

from willow_client import AsyncClient, Client, RetryPolicy, ServerError, testing


@pytest.fixture(scope="module")
def address(certs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A server with TLS, which trusts the certificates of clients."""
    address, made = testing.free_address(), certs / "server"
    command: list[str | Path] = [testing.program(), "server", "--listen", address]
    command += ["--data-dir", tmp_path_factory.mktemp("data"), "--client-ca", certs / "tls-ca.pem"]
    command += ["--tls-cert", made / "server.pem", "--tls-key", made / "server.key"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, preexec_fn=testing.end_with_parent()) as server:
        url = f"https://localhost:{address.split(':')[1]}"
        with Client(url, ca_file=certs / "tls-ca.pem") as client:

            def is_ready() -> bool:
                try:
                    return bool(client.spaces.list())
                except ServerError:
                    return False

            testing.wait_until(is_ready, url)
        yield url
        server.kill()


@pytest.fixture(autouse=True)
def no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith("WILLOW_") and name != "WILLOW_BIN":
            monkeypatch.delenv(name)


def test_a_ca_file_decides_whom_to_trust(address: str, certs: Path) -> None:
    async def main() -> None:
        async with AsyncClient(address, ca_file=str(certs / "tls-ca.pem")) as client:
            assert (await client.spaces.list())["spaces"]

    asyncio.run(main())


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
def test_the_certificate_must_be_trusted_and_name_the_server(
    address: str, certs: Path, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    def ask(url: str) -> object:
        if is_async:
            return asyncio.run(AsyncClient(url, retry=RetryPolicy(attempts=1)).spaces.list())
        with Client(url, retry=RetryPolicy(attempts=1)) as client:
            return client.spaces.list()

    with pytest.raises(ServerError, match=r"CERTIFICATE_VERIFY_FAILED.*ca_file=…"):
        ask(address)
    monkeypatch.setenv("SSL_CERT_FILE", str(certs / "tls-ca.pem"))
    assert ask(address)
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest: resolve("127.0.0.1", *rest))
    monkeypatch.setenv("no_proxy", "*")
    with pytest.raises(ServerError, match="Hostname mismatch"):
        ask(address.replace("localhost", "other.localhost"))


def test_the_environment_says_where_and_who(address: str, certs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WILLOW_SERVER", address)
    monkeypatch.setenv("WILLOW_CA_FILE", str(certs / "tls-ca.pem"))
    monkeypatch.setenv("WILLOW_SPACE", "from-environment")
    folder = next(path.parent for path in certs.glob("*/*.key") if path.parent.name != "server")
    monkeypatch.setenv("WILLOW_CLIENT_KEY", str(next(folder.glob("*.key"))))
    with pytest.raises(ValueError, match="WILLOW_CLIENT_CERT and WILLOW_CLIENT_KEY belong together"):
        Client.from_environment()
    monkeypatch.setenv("WILLOW_CLIENT_CERT", str(next(path for path in folder.glob("*.pem") if "ca" not in path.name)))
    with Client.from_environment() as client:
        client.spaces.create(name="from-environment")
        client.queues.create(name="mails")

    async def main() -> None:
        async with AsyncClient.from_environment() as client:
            assert (await client.queue("mails").get())["name"] == "mails"

    asyncio.run(main())


def test_options_override_the_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("of-the-file\n")

    def header(client: Client) -> str:
        with client:
            assert client._core.token is not None
            return client._core.token.header()

    monkeypatch.setenv("WILLOW_TOKEN", "of-the-variable")
    assert header(Client.from_environment()) == "Bearer of-the-variable"
    monkeypatch.setenv("WILLOW_TOKEN_FILE", str(tmp_path / "token"))
    assert header(Client.from_environment()) == "Bearer of-the-file"
    assert header(Client.from_environment(token="given")) == "Bearer given"


def test_without_variables_the_server_is_on_this_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WILLOW_TOKEN", "")
    with Client.from_environment() as client:
        assert client._core.servers.urls == ["http://127.0.0.1:7070"]
        assert client._core.token is None and client._core.space == ""


def test_mistakes_with_certificates_are_named(tmp_path: Path, certs: Path) -> None:
    for text in ("", "hello", "-----BEGIN CERTIFICATE-----"):
        (tmp_path / "ca.pem").write_text(text)
        with pytest.raises(ValueError, match=r"ca\.pem has no certificate"):
            Client("https://a", ca_file=tmp_path / "ca.pem")
    with pytest.raises(ValueError, match="client_cert= and client_key= belong together"):
        Client("https://a", client_cert="a.pem")
    with pytest.raises(FileNotFoundError, match=r"missing\.key"):
        Client("https://a", client_cert=certs / "tls-ca.pem", client_key="missing.key")
    with pytest.raises(ValueError, match="are not a certificate and its private key"):
        Client("https://a", client_cert=certs / "tls-ca.pem", client_key=certs / "server/server.key")
    http = httpx.Client(transport=httpx.MockTransport(answers({})))
    with pytest.raises(ValueError, match="either http= or the certificates"):
        Client("https://a", http=http, ca_file=certs / "tls-ca.pem")
