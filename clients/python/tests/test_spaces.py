"""The list of spaces."""

from willow_client import Client


def test_spaces_have_pages(direct: Client) -> None:
    first = direct.spaces.list(limit=1)
    second = direct.spaces.list(limit=1, page_token=first["next_page_token"])
    assert first["spaces"] + second["spaces"] == direct.spaces.list()["spaces"][:2]
