"""Platform tags and launchers, with the system's shell as the program. docs/start installs the real one."""

import json
import re
import shutil
import struct
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from pack import Packer, pack
from platforms import UnsuitableProgramError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it makes its programs from those of Linux")

SHELL = Path("/bin/sh")
X86_64, AARCH64, RISCV = 62, 183, 243
INTEL_MAC, ARM_MAC = 0x0100_0007, 0x0100_000C


def program(folder: Path, machine: int = X86_64, glibc: str = "2.17", library: str = "libc.so.6") -> Path:
    """Writes a program whose headers have these requirements."""
    data = re.sub(rb"GLIBC_2\.\d\d", f"GLIBC_{glibc}".encode(), Path("/bin/true").read_bytes())
    path = folder / f"program-{machine}"
    path.write_bytes(data[:18] + machine.to_bytes(2, "little") + data[20:].replace(b"libc.so.6", library.encode()))
    return path


def mac_program(folder: Path, cpu: int, macos: int, library: str = "/usr/lib/libSystem.B.dylib") -> Path:
    """Writes the headers of a Mach-O program. The version 12.3 is 0x0C03."""
    version = struct.pack("<6I", 0x32, 24, 1, macos << 8, macos << 8, 0)
    load = struct.pack("<6I64s", 0xC, 88, 24, 0, 0, 0, library.encode())
    path = folder / f"mac-program-{cpu}"
    path.write_bytes(struct.pack("<8I", 0xFEEDFACF, cpu, 0, 2, 2, len(version + load), 0, 0) + version + load)
    return path


def manifest(package: Path) -> dict[str, object]:
    with tarfile.open(package) as archive:
        file = archive.extractfile("package/package.json")
        assert file
        return dict(json.load(file))


def test_tags_come_from_the_programs(tmp_path: Path) -> None:
    programs = [program(tmp_path, X86_64, "2.28"), program(tmp_path, AARCH64)]
    pack(Packer("1.2.3", tmp_path, True, for_registry=True), programs)
    assert {path.name for path in tmp_path.glob("*.whl")} == {
        "willow_server-1.2.3-py3-none-manylinux_2_28_x86_64.whl",
        "willow_server-1.2.3-py3-none-manylinux2014_aarch64.manylinux_2_17_aarch64.whl",
    }
    dependencies = manifest(tmp_path / "willow-server-1.2.3.tgz")["optionalDependencies"]
    assert dependencies == {"willow-server-linux-x64": "1.2.3", "willow-server-linux-arm64": "1.2.3"}
    for cpu in ["x64", "arm64"]:
        fields = manifest(tmp_path / f"willow-server-linux-{cpu}-1.2.3.tgz")
        assert (fields["os"], fields["cpu"], fields["libc"]) == (["linux"], [cpu], ["glibc"])


@pytest.mark.parametrize(
    ("cpu", "macos", "tag", "npm"),
    [
        (ARM_MAC, 0x0B00, "11_0_arm64", "arm64"),
        (ARM_MAC, 0x0C03, "13_0_arm64", "arm64"),
        (INTEL_MAC, 0x0A0C, "10_12_x86_64", "x64"),
    ],
)
def test_macos_has_packages_beside_those_of_linux(tmp_path: Path, cpu: int, macos: int, tag: str, npm: str) -> None:
    programs = [mac_program(tmp_path, cpu, macos), program(tmp_path, X86_64), program(tmp_path, AARCH64)]
    pack(Packer("1.2.3", tmp_path, True), programs, glibc="2.17")
    assert (tmp_path / f"willow_server-1.2.3-py3-none-macosx_{tag}.whl").exists()
    fields = manifest(tmp_path / f"willow-server-darwin-{npm}-1.2.3.tgz")
    assert (fields["os"], fields["cpu"], fields.get("libc")) == (["darwin"], [npm], None)


def test_files_of_a_development_build_name_no_package_of_a_registry(tmp_path: Path) -> None:
    pack(Packer("1.2.3.dev7", tmp_path, True), [program(tmp_path), program(tmp_path, AARCH64)])
    launcher = manifest(tmp_path / "willow-server-1.2.3-dev.7.tgz")
    assert launcher["version"] == "1.2.3-dev.7"
    assert not [field for field in launcher if "dependencies" in field.lower()]


def test_unsuitable_programs_are_refused(tmp_path: Path) -> None:
    def check(message: str, *programs: Path) -> None:
        with pytest.raises(UnsuitableProgramError, match=message):
            pack(Packer("1.2.3", tmp_path, True), list(programs), glibc="2.17")

    check("needs glibc 2.28", program(tmp_path, glibc="2.28"))
    check("needs libx.so.1", program(tmp_path, library="libx.so.1"))
    check("is for EM_RISCV", program(tmp_path, RISCV))
    check("needs /opt/lib/libz.dylib", mac_program(tmp_path, ARM_MAC, 0x0B00, "/opt/lib/libz.dylib"))
    check("same system and processor", program(tmp_path), program(tmp_path))
    check("not a program for Linux or macOS", Path(__file__))


def test_python_finds_the_program_in_a_target_folder(tmp_path: Path) -> None:
    pack(Packer("1.2.3", tmp_path, True), [SHELL])
    install = [sys.executable, "-m", "pip", "install", "--no-index", "--target", "."]
    subprocess.run([*install, *tmp_path.glob("*.whl")], cwd=tmp_path, check=True)
    assert subprocess.run([sys.executable, "-m", "willow_server", "-c", "exit 7"], cwd=tmp_path).returncode == 7


@pytest.mark.skipif(not shutil.which("npm"), reason="Node.js is missing")
def test_the_npm_command_is_the_program(tmp_path: Path) -> None:
    pack(Packer("1.2.3", tmp_path, True), [SHELL])
    (tmp_path / "package.json").write_text("{}")
    install = ["npm", "install", "--offline", "--no-audit", "--ignore-scripts"]
    subprocess.run([*install, *tmp_path.glob("*.tgz")], cwd=tmp_path, check=True)
    command = tmp_path / "node_modules/.bin/willow"

    with subprocess.Popen([command, "-c", "echo $$; exit 7"], stdout=subprocess.PIPE) as process:
        assert (int(process.communicate()[0]), process.returncode) == (process.pid, 7)
    assert subprocess.run(["node", command, "-c", "exit 7"]).returncode == 7

    package = next(tmp_path.glob("node_modules/willow-server-linux-*"))
    (package / "package.json").write_text('{"version": "1.2.2"}')
    stale = subprocess.run([command], capture_output=True, text=True)
    assert (stale.returncode, "has 1.2.2; install both" in stale.stderr) == (1, True)

    shutil.rmtree(package)
    failed = subprocess.run([command], capture_output=True, text=True)
    assert failed.returncode == 1
    assert failed.stderr.startswith("error: the package willow-server-linux-")
