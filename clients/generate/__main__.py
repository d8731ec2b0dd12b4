"""Writes the types, the calls and the batching policy of the clients from the OpenAPI document.

Run `python3 clients/generate` after each change of the API. With --check, it only fails if the files are old.
"""

import json
import sys
from pathlib import Path

import calls
import exact
import golang
import policy
import records

CLIENTS = Path(__file__).resolve().parent.parent
HEADER = "Made by clients/generate from api/openapi.json. Do not change it by hand."


def main() -> None:
    document = json.loads((CLIENTS.parent / "api/openapi.json").read_text())
    schemas = document["components"]["schemas"]
    exact.restore(schemas)
    codes = schemas["ErrorCode"]
    repeats = {code: codes["x-willow-retry"].get(code, "Never") for code in codes["enum"]}
    repeats = {code: kind for code, kind in repeats.items() if kind != "Never"}
    in_space = sorted(
        {
            path.split("/")[2]
            for path, methods in document["paths"].items()
            if any("x-willow-in-space" in operation for operation in methods.values())
        }
    )
    examples = {
        records.NAMES.get(name, name): schema["example"] for name, schema in schemas.items() if "example" in schema
    }
    python, typescript = records.PYTHON, records.TYPESCRIPT
    go = {path.name: path.read_text() for path in sorted((CLIENTS / "go").glob("*.go"))}
    go["types.go"] = golang.types(schemas, go)
    texts = {
        **policy.files(document, HEADER),
        "go/internal/policy/grants.go": golang.calls(document),
        "go/internal/policy/retries.go": golang.retries(repeats),
        "go/codes.go": golang.codes(codes),
        "go/schemas_test.go": golang.examples(schemas, go),
        "go/types.go": go["types.go"],
        "python/src/willow_client/types.py": records.python(
            records.read_all(schemas, python), repeats, in_space, HEADER
        ),
        "python/src/willow_client/_calls/api.py": calls.python(calls.read_parts(document, python), HEADER),
        "python/tests/examples.py": f'"""An example of each type.\n\n{HEADER}\n"""\n\nfrom willow_client import types as t\n\n'
        + "".join(f"{name}: t.{name} = {example!r}\n" for name, example in examples.items()),
        "typescript/src/common/types.ts": records.typescript(
            records.read_all(schemas, typescript), repeats, in_space, HEADER
        ),
        "typescript/src/calls/api.ts": calls.typescript(calls.read_parts(document, typescript), HEADER),
        "typescript/test/examples.ts": f'// An example of each type.\n// {HEADER}\n\nimport type * as t from "../src/common/types.js";\n\n'
        + "".join(
            f"export const {name}: t.{name} = {json.dumps(example, ensure_ascii=False)};\n"
            for name, example in examples.items()
        ),
    }
    old = [
        path for path, text in texts.items() if not (CLIENTS / path).exists() or (CLIENTS / path).read_text() != text
    ]
    if "--check" in sys.argv:
        sys.exit(f"run `python3 clients/generate`, and commit {', '.join(old)}" if old else 0)
    for path in old:
        (CLIENTS / path).write_text(texts[path])


if __name__ == "__main__":
    main()
