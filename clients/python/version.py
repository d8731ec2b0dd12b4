"""The version of a build of Willow. pip keeps an installed package that has the same version, so no two may share one.

A release is a clean checkout of its tag. Any other build is a development version of the next release, with the time of
its commit, or of the build if files have changed. `cargo xtask` runs this file for the versions of all other packages.
"""

import subprocess
import time
from pathlib import Path

RELEASE = "0.3.0"


def git(folder: Path, *arguments: str) -> str | None:
    try:
        return subprocess.check_output(["git", *arguments], cwd=folder, stderr=subprocess.DEVNULL, text=True).strip()
    except (OSError, subprocess.CalledProcessError):
        return None


def version(folder: Path = Path(__file__).parent, release: str = RELEASE) -> str:
    if not git(folder, "ls-files", "version.py"):
        # Sources without their repository are the archive of a release.
        return release
    is_clean = not git(folder, "status", "--porcelain", "--untracked-files=no")
    if tagged := git(folder, "rev-parse", "--verify", f"refs/tags/v{release}^{{commit}}"):
        if is_clean and tagged == git(folder, "rev-parse", "HEAD"):
            return release
        minor, _, patch = release.rpartition(".")
        release = f"{minor}.{int(patch) + 1}"
    committed = git(folder, "log", "-1", "--no-show-signature", "--format=%ct") if is_clean else None
    return f"{release}.dev{time.strftime('%Y%m%d%H%M%S', time.gmtime(int(committed) if committed else None))}"


if __name__ == "__main__":
    print(version())
