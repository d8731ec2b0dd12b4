"""Builds the drivers and starts the server once, for all processes of pytest."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from willow_client import testing

pytest.register_assert_rewrite("harness")

from harness import programs  # noqa: E402
from harness.drivers import Fleet  # noqa: E402
from harness.space import Space  # noqa: E402

SERVER, PROGRAMS = "CONFORMANCE_SERVER", "CONFORMANCE_PROGRAMS"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seeds", type=int, default=1, help="how many seeds the random tests use")
    parser.addoption("--first-seed", type=int, default=1)


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Runs before pytest-xdist starts its processes, which inherit the variables."""
    if hasattr(session.config, "workerinput"):
        return
    stack = contextlib.ExitStack()
    session.config.add_cleanup(stack.close)
    os.environ[PROGRAMS] = stack.enter_context(tempfile.TemporaryDirectory(prefix="willow-drivers-"))
    programs.build(Path(os.environ[PROGRAMS]))
    os.environ[SERVER] = stack.enter_context(testing.server()).url


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "language" in metafunc.fixturenames:
        metafunc.parametrize("language", programs.LANGUAGES)
    if "seed" in metafunc.fixturenames:
        first = metafunc.config.getoption("first_seed")
        metafunc.parametrize("seed", range(first, first + metafunc.config.getoption("seeds")), ids="seed{}".format)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Adds up what the tests have recorded. Of a time in seconds, it shows the longest."""
    figures: dict[str, list[float]] = {}
    for report in terminalreporter.stats.get("passed", []):
        for name, value in report.user_properties:
            figures.setdefault(name, []).append(value)
    for name, values in sorted(figures.items()):
        longest = f"at most {max(values):.1f} s, in {len(values)} cases"
        terminalreporter.line(f"{name}: {longest if isinstance(values[0], float) else sum(values)}")


@pytest.fixture(scope="session")
def http() -> Iterator[httpx.Client]:
    with httpx.Client(trust_env=False) as client:
        yield client


@pytest.fixture
def space(http: httpx.Client) -> Space:
    return Space(os.environ[SERVER], http)


@pytest.fixture
def fleet(space: Space) -> Iterator[Fleet]:
    with contextlib.closing(Fleet(space, programs.Programs(Path(os.environ[PROGRAMS], "current")))) as fleet:
        yield fleet


@pytest.fixture
def released() -> programs.Programs:
    """The clients whose workers do not register."""
    return programs_of(programs.FIRST_RELEASE)


@pytest.fixture(params=programs.RELEASES)
def release(request: pytest.FixtureRequest) -> programs.Programs:
    """The clients of each release in turn."""
    return programs_of(request.param)


def programs_of(commit: str) -> programs.Programs:
    folder = Path(os.environ[PROGRAMS], commit)
    if not folder.exists():
        # The workflows check out the whole history.
        end = pytest.fail if "GITHUB_ACTIONS" in os.environ else pytest.skip
        end(f"the history lacks the commit {commit}; run `git fetch --unshallow`")
    return programs.Programs(folder)
