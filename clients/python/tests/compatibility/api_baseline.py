"""The API of each release, with which `test_public_api.py` compares the client.

A file in `baselines` has a commit's id, and its modules without docstrings and function bodies. It is Python source,
so it does not depend on a version of griffe. To add one after a release, run this in a clone that has the commit:

    python3 clients/python/tests/compatibility/api_baseline.py COMMIT

Never change one to make the test pass.
"""

import ast
import json
import lzma
import subprocess
import sys
from pathlib import Path

BASELINES = Path(__file__).with_name("baselines")
SOURCE = Path(__file__).resolve().parents[2] / "src"


def commits() -> list[str]:
    return sorted(path.name.removesuffix(".json.xz") for path in BASELINES.glob("*.json.xz"))


def path_of(commit: str) -> Path:
    return BASELINES / f"{commit}.json.xz"


def unpack(commit: str, folder: Path) -> None:
    """Writes the package `willow_client` of a baseline into a folder."""
    for name, text in json.loads(lzma.decompress(path_of(commit).read_bytes()))["modules"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")


def record(commit: str) -> None:
    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=SOURCE, encoding="utf-8")

    names = [name for name in git("ls-tree", "-r", "--name-only", commit).splitlines() if name.endswith(".py")]
    modules = {name: ast.unparse(Stubs().visit(ast.parse(git("show", f"{commit}:./{name}")))) for name in names}
    path_of(commit).write_bytes(
        lzma.compress(json.dumps({"commit": git("rev-parse", commit).strip(), "modules": modules}).encode())
    )


class Stubs(ast.NodeTransformer):
    """Removes what does not declare anything."""

    def visit_Expr(self, node: ast.Expr) -> ast.stmt:
        return ast.Pass() if isinstance(node.value, ast.Constant) else node

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.stmt:
        # Methods declare attributes by assigning to them.
        assignments = [child for child in ast.walk(node) if isinstance(child, ast.stmt) and public_attributes(child)]
        node.body = assignments or [ast.Pass()]
        return node

    visit_AsyncFunctionDef = visit_FunctionDef


def public_attributes(statement: ast.AST) -> list[str]:
    """Returns the public attributes of `self` that an assignment sets."""
    if not isinstance(statement, ast.Assign | ast.AnnAssign):
        return []
    stored = [
        node for node in ast.walk(statement) if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    ]
    return [node.attr for node in stored if ast.unparse(node.value) == "self" and not node.attr.startswith("_")]


if __name__ == "__main__":
    record(sys.argv[1])
