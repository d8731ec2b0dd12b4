"""The client has layers, and no import cycles at run time. The contracts are in pyproject.toml."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

PROJECT = Path(__file__).parents[1]
LINT = "import sys; from importlinter.cli import lint_imports; sys.exit(lint_imports(no_cache=True, no_logo=True))"


def lint(source: Path) -> subprocess.CompletedProcess[str]:
    """Uses a process of its own, because import-linter reconfigures logging."""
    environment = os.environ | {"PYTHONPATH": str(source), "COLUMNS": "200"}
    command = [sys.executable, "-c", LINT]
    return subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True)


def test_imports_follow_the_layers_without_cycles() -> None:
    result = lint(PROJECT / "src")
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize(
    ("module", "statement", "contract"),
    [
        ("_transport/clock.py", "from .._workers import signals", "the layers below it"),
        ("_leases/heartbeats.py", "from . import lease", "the modules of a package"),
        ("tasks/_durations.py", "from . import App", "the __init__.py of a package"),
    ],
)
def test_a_violation_is_found(tmp_path: Path, module: str, statement: str, contract: str) -> None:
    shutil.copytree(PROJECT / "src", tmp_path / "src", ignore=shutil.ignore_patterns("__pycache__"))
    with (tmp_path / "src/willow_client" / module).open("a") as file:
        file.write(f"\n\ndef planted():\n    {statement}\n")
    result = lint(tmp_path / "src")
    assert result.returncode == 1 and f"{contract} BROKEN" in result.stdout, result.stdout + result.stderr
