"""Packs `willow` programs that are already built: a wheel and an npm package for each, and the launcher for npm."""

import argparse
import io
import json
import stat
import sys
import tarfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

from wheel.wheelfile import WheelFile  # type: ignore[import-untyped]

from platforms import Platform, UnsuitableProgramError, platform_of

HERE = Path(__file__).resolve().parent
LICENSE = HERE.parent.parent / "LICENSE"
README = HERE / "README.md"
NAME = "willow-server"
SUMMARY = "The Willow server and command line: locks, limits and a work queue"
REPOSITORY = "https://github.com/willow-project/willow"

MODIFIED = 499_162_500
"""The fixed time that `npm pack` gives to all files."""


@dataclass(frozen=True)
class Packer:
    version: str
    folder: Path
    compress: bool
    for_registry: bool = False

    @property
    def npm_version(self) -> str:
        return self.version.replace(".dev", "-dev.")

    def wheel(self, program: Path, platform: Platform) -> None:
        """The program is a script of the wheel, as ruff is. Installers put it in the PATH, without a wrapper."""
        stem = f"willow_server-{self.version}"
        metadata = [
            "Metadata-Version: 2.4",
            f"Name: {NAME}",
            f"Version: {self.version}",
            f"Summary: {SUMMARY}",
            "License-Expression: Apache-2.0",
            "License-File: LICENSE",
            f"Project-URL: Repository, {REPOSITORY}",
            f"Classifier: Operating System :: {'MacOS' if platform.system == 'darwin' else 'POSIX :: Linux'}",
            "Requires-Python: >=3.8",
            "Description-Content-Type: text/markdown",
            "",
            README.read_text(encoding="utf-8"),
        ]
        tags = [f"Tag: py3-none-{tag}" for tag in platform.wheel_tags]
        wheel = ["Wheel-Version: 1.0", "Generator: willow", "Root-Is-Purelib: false", *tags, ""]
        files = {f"willow_server/{name}": data for name, data in files_in(HERE / "willow_server").items()} | {
            f"{stem}.data/scripts/willow": program.read_bytes(),
            f"{stem}.dist-info/licenses/LICENSE": LICENSE.read_bytes(),
            f"{stem}.dist-info/METADATA": "\n".join(metadata).encode(),
            f"{stem}.dist-info/WHEEL": "\n".join(wheel).encode(),
        }
        with WheelFile(self.folder / f"{stem}-py3-none-{'.'.join(platform.wheel_tags)}.whl", "w") as archive:
            for name, data in files.items():
                entry = zipfile.ZipInfo(name)
                entry.external_attr = (stat.S_IFREG | permissions(name)) << 16
                archive.writestr(entry, data, zipfile.ZIP_DEFLATED if self.compress else zipfile.ZIP_STORED)

    def npm_program(self, program: Path, platform: Platform) -> None:
        # Without `preferUnplugged`, Yarn keeps the program in an archive, where it cannot run.
        fields: dict[str, object] = {"os": [platform.system], "cpu": [platform.npm_processor], "preferUnplugged": True}
        if platform.system == "linux":
            fields["libc"] = ["glibc"]
        self._npm(npm_name(platform), fields, {"bin/willow": program.read_bytes()})

    def npm_launcher(self, platforms: list[Platform]) -> None:
        """In a registry, it has an optional dependency for each platform, as esbuild has, and needs no install script.

        As a file, it has none: npm would look up a missing one in its registry, where anybody may own that name.
        """
        fields: dict[str, object] = {
            "bin": {"willow": "willow.cjs"},
            "main": "index.cjs",
            "types": "index.d.ts",
            "engines": {"node": ">=20"},
        }
        if self.for_registry:
            fields["optionalDependencies"] = {npm_name(platform): self.npm_version for platform in platforms}
        self._npm(NAME, fields, files_in(HERE / "npm"))

    def _npm(self, name: str, fields: dict[str, object], files: dict[str, bytes]) -> None:
        manifest = {
            "name": name,
            "version": self.npm_version,
            "description": SUMMARY,
            "license": "Apache-2.0",
            "repository": {"type": "git", "url": f"git+{REPOSITORY}.git"},
            **fields,
        }
        common = {
            "package.json": f"{json.dumps(manifest, indent=2)}\n".encode(),
            "LICENSE": LICENSE.read_bytes(),
            "README.md": README.read_bytes(),
        }
        path = self.folder / f"{name}-{self.npm_version}.tgz"
        with tarfile.open(path, "w:gz", compresslevel=6 if self.compress else 0) as archive:
            for file, data in (common | files).items():
                entry = tarfile.TarInfo(f"package/{file}")
                entry.size, entry.mode, entry.mtime = len(data), permissions(file), MODIFIED
                archive.addfile(entry, io.BytesIO(data))


def npm_name(platform: Platform) -> str:
    return f"{NAME}-{platform.system}-{platform.npm_processor}"


def files_in(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in sorted(folder.iterdir()) if path.is_file()}


def permissions(name: str) -> int:
    return 0o755 if Path(name).stem == "willow" else 0o644


def pack(packer: Packer, programs: list[Path], glibc: str | None = None) -> None:
    platforms = [platform_of(program) for program in programs]
    if len({npm_name(platform) for platform in platforms}) < len(platforms):
        raise UnsuitableProgramError("two programs are for the same system and processor; pass one for each")
    for program, platform in zip(programs, platforms, strict=True):
        if glibc and platform.system == "linux" and platform.minimum > tuple(map(int, glibc.split("."))):
            needed = "{}.{}".format(*platform.minimum)
            raise UnsuitableProgramError(f"{program} needs glibc {needed}; link it against {glibc}")
        packer.wheel(program, platform)
        packer.npm_program(program, platform)
    packer.npm_launcher(platforms)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="+", type=Path, help="one for each system and processor")
    parser.add_argument("--version", required=True, help="as pip writes it, such as 0.3.0.dev1")
    parser.add_argument("--folder", required=True, type=Path, help="where to write the packages")
    parser.add_argument("--glibc", help="refuse programs that need a newer glibc than this, such as 2.17")
    parser.add_argument("--no-compression", action="store_true", help="faster, for tests")
    parser.add_argument("--for-registry", action="store_true", help="make npm's launcher depend on all programs")
    options = parser.parse_args()
    packer = Packer(options.version, options.folder, not options.no_compression, options.for_registry)
    try:
        pack(packer, options.programs, options.glibc)
    except (UnsuitableProgramError, OSError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
