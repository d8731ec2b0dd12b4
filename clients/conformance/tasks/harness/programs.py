"""Builds the drivers, with the clients of this checkout and with the released ones."""

import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

Language = Literal["python", "typescript", "go"]
LANGUAGES: tuple[Language, ...] = ("python", "typescript", "go")

FIRST_RELEASE = "4a30eaf4"
"""The commit whose task layers have no declarations, and do not register their workers."""

RELEASES = {FIRST_RELEASE: "./released", "ff53f380": "."}
"""The commits of the released clients, each with the package of its Go driver."""

SUITE = Path(__file__).parents[1]
ROOT = SUITE.parents[2]
DRIVERS = SUITE / "drivers"
GO_MODULE = "github.com/willow-project/willow/clients/go"


@dataclass(frozen=True)
class Programs:
    """The three drivers for one version of the clients."""

    folder: Path

    def producer(self, language: Language) -> list[str]:
        return {
            "python": [sys.executable, "-m", "driver"],
            "typescript": ["node", f"{self.folder}/driver.mjs"],
            "go": [f"{self.folder}/driver", "produce"],
        }[language]

    def worker(self, language: Language) -> list[str]:
        """Returns the worker command that users run."""
        return {
            "python": [sys.executable, "-m", "willow_client.tasks", "driver:app"],
            "typescript": ["node", f"{self._package}/dist/src/command/main.js", f"{self.folder}/driver.mjs"],
            "go": [f"{self.folder}/driver"],
        }[language]

    @property
    def python_path(self) -> str:
        return f"{self.folder}/python:{DRIVERS}/python"

    @property
    def _package(self) -> Path:
        return self.folder / "node_modules/willow-client"

    def build(self, clients: Path, go_package: str) -> None:
        self._package.mkdir(parents=True)
        (self.folder / "python").symlink_to(clients / "python/src")
        self._build_typescript(clients / "typescript")
        self._build_go(clients / "go", go_package)

    def _build_typescript(self, client: Path) -> None:
        """Uses esbuild, because tsc takes a hundred times longer. The lane `clients` checks the types."""
        esbuild = [str(SUITE / "node_modules/.bin/esbuild"), "--log-level=warning", "--target=es2022", "--format=esm"]
        shutil.copy(client / "package.json", self._package)
        sources = map(str, (client / "src").rglob("*.ts"))
        subprocess.run([*esbuild, *sources, f"--outdir={self._package}/dist/src"], check=True)
        # The driver's tsconfig.json maps the client to its declarations.
        bundle = ["--bundle", "--platform=node", "--external:willow-client", "--tsconfig-raw={}"]
        driver = [f"{DRIVERS}/typescript/driver.ts", f"--outfile={self.folder}/driver.mjs"]
        subprocess.run([*esbuild, *bundle, *driver], check=True)

    def _build_go(self, client: Path, package: str) -> None:
        module = Path(shutil.copy(DRIVERS / "go/go.mod", self.folder))
        subprocess.run(["go", "mod", "edit", f"-replace={GO_MODULE}={client}", module], check=True)
        options = ["-buildvcs=false", f"-modfile={module}", f"-o={self.folder}/driver"]
        subprocess.run(["go", "build", *options, package], cwd=DRIVERS / "go", check=True)


def build(folder: Path) -> None:
    """Makes `current` in the folder, and a folder for each release that the history has."""
    Programs(folder / "current").build(ROOT / "clients", ".")
    for commit, go_package in RELEASES.items():
        if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True).returncode != 0:
            continue
        paths = ["clients/python/src", "clients/typescript", "clients/go"]
        archive = subprocess.check_output(["git", "archive", f"--prefix={commit}/", commit, *paths], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
        Programs(folder / commit).build(folder / commit / "clients", go_package)
