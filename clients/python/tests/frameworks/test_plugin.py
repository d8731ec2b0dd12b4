"""The pytest plugin in a project that uses only the plain client."""

import os
import subprocess
import sys
from pathlib import Path

WITHOUT_PYDANTIC = "import sys, pytest; sys.modules['pydantic'] = None; sys.exit(pytest.main(sys.argv[1:]))"

TEST = """
def test_a_lock(willow):
    with willow.lock({"job": "deploy"}):
        assert len(list(willow.locks.find())) == 1
"""


def test_the_fixture_willow_needs_no_pydantic(tmp_path: Path) -> None:
    (tmp_path / "test_lock.py").write_text(TEST)
    command = [sys.executable, "-c", WITHOUT_PYDANTIC, "-p", "willow_client.pytest_plugin"]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert result.returncode == 0 and "1 passed" in result.stdout, result.stdout + result.stderr
