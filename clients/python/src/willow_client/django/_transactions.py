"""Defers work until the transactions of several databases have committed."""

from collections.abc import Callable
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections


def open_transactions(alias: str | None) -> list[Any]:
    """Returns the connections that are inside `atomic`: that of this database, or else those of all."""
    if alias is not None:
        return [connections[alias]] if connections[alias].in_atomic_block else []
    found = [connection for connection in connections.all(initialized_only=True) if connection.in_atomic_block]
    return [connection for connection in found if connection.alias == DEFAULT_DB_ALIAS or not is_of_test(connection)]


def is_of_test(connection: Any) -> bool:
    """A `TestCase` wraps each database in a transaction, but `captureOnCommitCallbacks` runs the hooks of only one."""
    blocks = connection.atomic_blocks
    return bool(blocks) and all(getattr(block, "_from_testcase", False) for block in blocks)


def after_commits(transactions: list[Any], action: Callable[[], None]) -> None:
    """Runs the action after the last commit, and never if any of the transactions is rolled back."""
    pending = len(transactions)

    def committed() -> None:
        nonlocal pending
        pending -= 1
        if pending == 0:
            action()

    for connection in transactions:
        connection.on_commit(committed)
    if not transactions:
        action()
