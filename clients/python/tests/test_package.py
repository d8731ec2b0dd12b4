"""What people get who install the package."""

import re
import runpy
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from email import message_from_bytes
from html.parser import HTMLParser
from pathlib import Path

import pytest
from readme_renderer import markdown

import willow_client

ROOT = Path(__file__).parents[3]


class Links(HTMLParser):
    """Where the links and the pictures of a page lead."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.found: list[str] = []
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.found += [value for name, value in attrs if name in ("href", "src") and value]


def test_the_package_is_complete(tmp_path: Path) -> None:
    # With links as they are in a clone, but without the other files there.
    source = tmp_path / "source"
    ignored = shutil.ignore_patterns("__pycache__", ".*_cache", ".venv")
    shutil.copytree(ROOT / "clients/python", source, symlinks=True, ignore=ignored)
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-d", tmp_path], cwd=source, check=True)
    licence = (ROOT / "LICENSE").read_bytes()
    settings = tomllib.loads((source / "pyproject.toml").read_text())["project"]

    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        files = {name.split("/", 1)[1]: wheel.read(name) for name in wheel.namelist()}
    assert files["licenses/LICENSE"] == licence
    assert {"py.typed", "__init__.py", "testing.py"} <= files.keys()
    about = message_from_bytes(files["METADATA"])
    assert about["Version"] == runpy.run_path(str(source / "version.py"))["RELEASE"]
    assert re.fullmatch(r"\d+\.\d+\.\d+(\.dev\d{14})?", willow_client.__version__)
    assert "Typing :: Typed" in about.get_all("Classifier", [])
    readme = files["METADATA"].decode().split("\n\n", 1)[1]
    check_links(readme, f"{settings['urls']['Repository']}/blob/v{about['Version']}/")

    with tarfile.open(next(tmp_path.glob("*.tar.gz"))) as archive:
        # Otherwise, pip refuses it, for example because of a link out of the folder.
        archive.extractall(tmp_path / "extracted", filter="data")
    assert next((tmp_path / "extracted").glob("*/LICENSE")).read_bytes() == licence


def test_only_a_clean_tag_has_the_version_of_a_release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    version = runpy.run_path(str(ROOT / "clients/python/version.py"))["version"]
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")

    def git(*words: str) -> None:
        identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
        subprocess.run(["git", *identity, *words], cwd=tmp_path, check=True, capture_output=True)

    def commit(day: int) -> None:
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"2020-01-0{day}T12:00:00+01:00")
        (tmp_path / "version.py").write_text(str(day))
        git("add", ".")
        git("commit", "--message", "A change")

    git("init")
    commit(1)
    assert version(tmp_path, "1.2.3") == "1.2.3.dev20200101110000"
    git("tag", "v1.2.3")
    assert version(tmp_path, "1.2.3") == "1.2.3"
    commit(2)
    assert version(tmp_path, "1.2.3") == "1.2.4.dev20200102110000"
    (tmp_path / "version.py").write_text("changed")
    assert version(tmp_path, "1.2.3") > "1.2.4.dev20200102110000"


def check_links(readme: str, release: str) -> None:
    """Each link leads to a file of the release, or elsewhere, but is never relative."""
    page = markdown.render(readme)  # as PyPI does
    assert page
    links = [link for link in Links(page).found if not link.startswith("#")]
    assert [link for link in links if "://" not in link] == []
    files = [link.removeprefix(release).split("#")[0] for link in links if link.startswith(release)]
    assert len(files) > 5
    assert [file for file in files if not (ROOT / file).exists()] == []
