"""The server accepts deeper JSON than it puts into a reply."""

import json
from typing import Any

import pytest

from willow_client.tasks import App, testing


@pytest.mark.usefixtures("willow")
@pytest.mark.parametrize("depth", [31, 32, 60])
def test_deeply_nested_input_arrives(depth: int) -> None:
    @App().task
    def show(value: Any) -> str:
        return json.dumps(value)

    text = "[" * depth + "]" * depth
    handle = show.enqueue(json.loads(text))
    testing.drain(show.app)
    assert handle.result() == text
