"""Reads from a program where it can run, so that a package never claims more than its program supports."""

import re
from dataclasses import dataclass
from pathlib import Path

from elftools.common.exceptions import ELFError
from elftools.elf.dynamic import DynamicSection
from elftools.elf.elffile import ELFFile
from elftools.elf.gnuversions import GNUVerNeedSection

PROCESSORS = {"EM_X86_64": ("x86_64", "x64"), "EM_AARCH64": ("aarch64", "arm64")}
"""For each ELF machine, its names in wheels and in npm."""

MANYLINUX2014 = (2, 17)
"""The oldest glibc that Rust supports."""

SYSTEM_LIBRARY = re.compile(r"(lib(c|dl|gcc_s|m|pthread|rt|util)|ld-linux-[\w-]+)\.so\.\d")
"""Libraries that a manylinux wheel may expect on every system (PEP 599)."""


class UnsuitableProgramError(Exception):
    """A program cannot be packaged."""


@dataclass(frozen=True)
class Platform:
    wheel_processor: str
    npm_processor: str
    glibc: tuple[int, int]

    @property
    def wheel_tags(self) -> list[str]:
        """The tag of PEP 600, and its alias for older installers."""
        alias = ["manylinux2014"] if self.glibc == MANYLINUX2014 else []
        return [f"{name}_{self.wheel_processor}" for name in [*alias, "manylinux_{}_{}".format(*self.glibc)]]


def platform_of(program: Path) -> Platform:
    libraries: list[str] = []
    versions: list[str] = []
    with program.open("rb") as file:
        try:
            elf = ELFFile(file)
        except ELFError as error:
            raise UnsuitableProgramError(f"{program} is not a Linux program; pass a build of `willow`") from error
        for section in elf.iter_sections():
            if isinstance(section, DynamicSection):
                libraries += [tag.needed for tag in section.iter_tags("DT_NEEDED")]  # type: ignore[attr-defined]
            elif isinstance(section, GNUVerNeedSection):
                versions += [version.name for _, needed in section.iter_versions() for version in needed]
    if elf["e_machine"] not in PROCESSORS:
        raise UnsuitableProgramError(f"{program} is for {elf['e_machine']}; build it for x86_64 or aarch64")
    if others := [library for library in libraries if not SYSTEM_LIBRARY.fullmatch(library)]:
        raise UnsuitableProgramError(f"{program} needs {', '.join(others)}, which users may lack; link it statically")
    glibc = [(int(found[1]), int(found[2])) for name in versions if (found := re.match(r"GLIBC_(\d+)\.(\d+)", name))]
    return Platform(*PROCESSORS[elf["e_machine"]], glibc=max([MANYLINUX2014, *glibc]))
