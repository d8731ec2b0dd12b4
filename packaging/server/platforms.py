"""Reads from a program where it can run, so that a package never claims more than its program supports."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from elftools.common.exceptions import ELFError
from elftools.elf.dynamic import DynamicSection
from elftools.elf.elffile import ELFFile
from elftools.elf.gnuversions import GNUVerNeedSection
from macholib import MachO, mach_o  # type: ignore[import-untyped]

ELF_PROCESSORS = {"EM_X86_64": ("x86_64", "x64"), "EM_AARCH64": ("aarch64", "arm64")}
MACH_O_PROCESSORS = {"x86_64": ("x86_64", "x64"), "ARM64": ("arm64", "arm64")}
"""For each processor, its names in wheels and in npm."""

MACH_O_MAGIC = bytes.fromhex("cffaedfe")

MANYLINUX2014 = (2, 17)
"""The oldest glibc that Rust supports."""

LINUX_LIBRARY = re.compile(r"(lib(c|dl|gcc_s|m|pthread|rt|util)|ld-linux-[\w-]+)\.so\.\d")
"""Libraries that a manylinux wheel may expect on every system (PEP 599)."""

MACOS_LIBRARY = re.compile(r"/(usr/lib|System/Library)/.+")


class UnsuitableProgramError(Exception):
    """A program cannot be packaged."""


@dataclass(frozen=True)
class Platform:
    system: Literal["linux", "darwin"]
    wheel_processor: str
    npm_processor: str
    minimum: tuple[int, int]
    """The oldest version of glibc, or of macOS."""

    @property
    def wheel_tags(self) -> list[str]:
        """For Linux, the tag of PEP 600 and its alias for older installers."""
        major, minor = self.minimum
        if self.system == "darwin":
            # From macOS 11 on, installers know only major versions.
            names = [f"macosx_{major}_{minor}" if major == 10 else f"macosx_{major + (minor > 0)}_0"]
        else:
            names = [*(["manylinux2014"] if self.minimum == MANYLINUX2014 else []), f"manylinux_{major}_{minor}"]
        return [f"{name}_{self.wheel_processor}" for name in names]


def platform_of(program: Path) -> Platform:
    with program.open("rb") as file:
        is_mach_o = file.read(4) == MACH_O_MAGIC
    return _macos(program) if is_mach_o else _linux(program)


def _linux(program: Path) -> Platform:
    libraries: list[str] = []
    versions: list[str] = []
    with program.open("rb") as file:
        try:
            elf = ELFFile(file)
        except ELFError as error:
            reason = f"{program} is not a program for Linux or macOS; pass a build of `willow`"
            raise UnsuitableProgramError(reason) from error
        for section in elf.iter_sections():
            if isinstance(section, DynamicSection):
                libraries += [tag.needed for tag in section.iter_tags("DT_NEEDED")]  # type: ignore[attr-defined]
            elif isinstance(section, GNUVerNeedSection):
                versions += [version.name for _, needed in section.iter_versions() for version in needed]
    processor = _names_of(program, elf["e_machine"], ELF_PROCESSORS)
    _check_libraries(program, libraries, LINUX_LIBRARY)
    glibc = [(int(found[1]), int(found[2])) for name in versions if (found := re.match(r"GLIBC_(\d+)\.(\d+)", name))]
    return Platform("linux", *processor, minimum=max([MANYLINUX2014, *glibc]))


def _macos(program: Path) -> Platform:
    (header,) = MachO.MachO(str(program), allow_unknown_load_commands=True).headers
    processor = _names_of(program, mach_o.CPU_TYPE_NAMES.get(header.header.cputype, "?"), MACH_O_PROCESSORS)
    _check_libraries(program, [library for _, _, library in header.walkRelocatables()], MACOS_LIBRARY)
    fields = {mach_o.LC_BUILD_VERSION: "minos", mach_o.LC_VERSION_MIN_MACOSX: "version"}
    versions = [int(getattr(command, fields[kind.cmd])) for kind, command, _ in header.commands if kind.cmd in fields]
    if not versions:
        raise UnsuitableProgramError(f"{program} names no version of macOS; set MACOSX_DEPLOYMENT_TARGET")
    return Platform("darwin", *processor, minimum=(max(versions) >> 16, max(versions) >> 8 & 0xFF))


def _names_of(program: Path, processor: str, known: dict[str, tuple[str, str]]) -> tuple[str, str]:
    if processor not in known:
        raise UnsuitableProgramError(f"{program} is for {processor}; build it for x86_64 or aarch64")
    return known[processor]


def _check_libraries(program: Path, libraries: list[str], of_system: re.Pattern[str]) -> None:
    if others := [library for library in libraries if not of_system.fullmatch(library)]:
        raise UnsuitableProgramError(f"{program} needs {', '.join(others)}, which users may lack; link it statically")
