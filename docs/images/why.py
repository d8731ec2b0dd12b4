"""Regenerates why.svg: runs the task of the README on a real server, and draws what `willow why` prints.

With the Python client and its extra `tasks` installed:

    WILLOW_BIN=target/debug/willow python docs/images/why.py
"""

import html
import os
import re
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

from willow_client import testing

HERE = Path(__file__).resolve().parent
BACKUP = "nightly-backup"
COLUMNS = 90
FONT_PX, CHARACTER_PX, LINE_PX, MARGIN_PX = 14, 8.45, 22, 18

# What the README leaves out: an export waits for the lock that a backup holds.
BUILD_REPORT = """
def build_report(tenant, month):
    with app.client.lock({"db": "reports"}, wait=600, shared=True):
        return month
"""


def willow(arguments: str) -> str:
    return subprocess.run([testing.program(), *arguments.split()], check=True, capture_output=True, text=True).stdout


def task_module() -> str:
    """The README's program, without its last line, which enqueues a job."""
    readme = (HERE.parents[1] / "README.md").read_text(encoding="utf-8")
    program = readme.split("```python\n")[1].split("```")[0]
    return program.rstrip().rpartition("\n")[0] + BUILD_REPORT


def blocked_job(folder: Path) -> tuple[str, str]:
    """Enqueues three jobs of one tenant, and returns the command that explains the third, with its output."""
    (folder / "jobs.py").write_text(task_module(), encoding="utf-8")
    willow(f"lock acquire db=reports --ttl 10m --owner {BACKUP}")
    enqueue = "from jobs import export; print([export.enqueue('acme', f'2026-{m:02}').id for m in (9, 10, 11)][-1])"
    job = subprocess.check_output([sys.executable, "-c", enqueue], cwd=folder, text=True).strip()
    command = f"why tasks {job}"
    worker = subprocess.Popen([sys.executable, "-c", "from jobs import app; app.run()"], cwd=folder)
    try:
        testing.wait_until(lambda: BACKUP in willow(command), "the jobs to wait for the lock")
        return command, willow(command)
    finally:
        worker.kill()
        worker.wait()


def draw(command: str, output: str) -> str:
    lines = [f"$ willow {command}"]
    for line in output.splitlines():
        lines += textwrap.wrap(line, COLUMNS, subsequent_indent="    ", break_on_hyphens=False) or [""]
    width = round(max(map(len, lines)) * CHARACTER_PX) + 2 * MARGIN_PX
    height = len(lines) * LINE_PX + 2 * MARGIN_PX
    rows = "".join(
        f'  <text x="{MARGIN_PX}" y="{MARGIN_PX + FONT_PX + 2 + row * LINE_PX}" xml:space="preserve"'
        f' fill="{"#e6edf3" if row else "#7ee787"}">{html.escape(line)}</text>\n'
        for row, line in enumerate(lines)
    )
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
        f' font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="{FONT_PX}">\n'
        f'  <rect width="{width}" height="{height}" rx="8" fill="#161b22"/>\n{rows}</svg>\n'
    )


def main() -> None:
    with testing.server() as server, tempfile.TemporaryDirectory() as folder:
        os.environ["WILLOW_SERVER"] = server.url
        command, output = blocked_job(Path(folder))
    # A worker's default name has the user and the host of this machine.
    output = re.sub(r"\S+@\S+:\d+", "worker-1", output)
    (HERE / "why.svg").write_text(draw(command, output), encoding="utf-8")
    print(output, end="")


if __name__ == "__main__":
    main()
