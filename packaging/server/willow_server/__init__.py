"""Locates the `willow` program that this package has installed."""

from importlib import metadata
from pathlib import Path

__all__ = ["program"]


def program() -> str:
    """Returns the absolute path of the program, whether or not its folder is in the PATH."""
    recorded = [Path(file.locate()) for file in metadata.files("willow-server") or [] if file.name == "willow"]
    # `pip install --target` moves the program after it has recorded the path.
    for path in [Path(__file__).parent.parent / "bin" / "willow", *recorded]:
        if path.is_file():
            return str(path.resolve())
    raise FileNotFoundError("the package willow-server is installed, but its program is missing; reinstall the package")
