"""The API of an earlier commit, with which `test_public_api.py` compares the client.

`baseline.json.xz` has that commit's id, and its modules without docstrings and function bodies. It is Python source,
so it does not depend on a version of griffe. To replace it after a release, run this in a clone that has the commit:

    python3 clients/python/tests/compatibility/api_baseline.py 4a30eaf4

Never replace it to make the test pass.
"""

import ast
import json
import lzma
import subprocess
import sys
from pathlib import Path

BASELINE = Path(__file__).with_name("baseline.json.xz")
SOURCE = Path(__file__).resolve().parents[2] / "src"


def unpack(folder: Path) -> None:
    """Writes the package `willow_client` of the baseline into a folder."""
    for name, text in json.loads(lzma.decompress(BASELINE.read_bytes()))["modules"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")


def record(commit: str) -> None:
    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=SOURCE, encoding="utf-8")

    names = [name for name in git("ls-tree", "-r", "--name-only", commit).splitlines() if name.endswith(".py")]
    modules = {name: ast.unparse(Stubs().visit(ast.parse(git("show", f"{commit}:./{name}")))) for name in names}
    BASELINE.write_bytes(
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
