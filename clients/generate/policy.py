"""Writes the constants of clients/POLICY.md, and the batched routes, for all four clients."""

from typing import Any

from golang import GENERATED_POLICY

ABOUT = "The batching and prefetch policy, as clients/POLICY.md defines it."

DESCRIPTIONS = {
    "batch_max_calls": "The maximum number of calls in a batch.",
    "batch_max_bytes": "The maximum size of a batch, until a server rejects one with 413.",
    "batch_max_call_bytes": "A call with a larger body is sent alone.",
    "batch_pause_ms": "How long batching stays off for a server that does not support it.",
    "settle_max_items": "The maximum number of settlements in a request. The server applies this many in one step.",
    "settle_max_bytes": "The maximum size of the settlements in a request. Every server accepts 64 KiB.",
    "settle_item_bytes": "An upper bound for the size of a settlement, excluding its output and reason.",
    "prefetch_max_items": "The maximum number of items that a settle request asks for.",
    "prefetch_window_ms": "A worker prefetches only as many items as it can start within this time.",
    "prefetch_hold_ms": "A prefetched item is released if no slot has started it after this time.",
}

ROUTES = "The routes whose calls may be batched."

SEGMENTS = 6
"""The Rust client compares this many path segments. The last one must be empty, so that longer paths do not match."""


def files(document: dict[str, Any], header: str) -> dict[str, str]:
    """Returns the text of each file, by its path relative to `clients`."""
    policy = document["x-willow-client-policy"]
    if policy.keys() != DESCRIPTIONS.keys():
        raise SystemExit(f"update DESCRIPTIONS in clients/generate/policy.py: {policy.keys() ^ DESCRIPTIONS.keys()}")
    # The name without its unit, the value, whether that is in milliseconds, and the description.
    constants = [
        (name.removesuffix("_ms"), policy[name], name.endswith("_ms"), about) for name, about in DESCRIPTIONS.items()
    ]
    paths = [path for path, methods in document["paths"].items() if "x-willow-batched" in methods.get("post", {})]
    return {
        "python/src/willow_client/_policy.py": python(constants, paths, header),
        "typescript/src/common/policy.ts": typescript(constants, paths, header),
        "go/internal/policy/policy.go": go(constants, paths),
        "../crates/client/src/policy.rs": rust(constants, paths, header),
    }


Constants = list[tuple[str, int, bool, str]]


def camel(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(word.title() for word in others)


def python(constants: Constants, paths: list[str], header: str) -> str:
    text = f'"""{ABOUT} Times are in seconds.\n\n{header}\n"""\n'
    for name, value, is_time, about in constants:
        text += f'\n{name.upper()} = {value / 1000 if is_time else value}\n"""{about}"""\n'
    routes = "".join(f'        "POST {path}",\n' for path in paths)
    return f'{text}\nBATCHED = frozenset(\n    [\n{routes}    ]\n)\n"""{ROUTES}"""\n'


def typescript(constants: Constants, paths: list[str], header: str) -> str:
    text = f"// {ABOUT} Times are in ms.\n// {header}\n"
    for name, value, _, about in constants:
        text += f"\n/** {about} */\nexport const {camel(name)} = {value};\n"
    routes = "".join(f'  "POST {path}",\n' for path in paths)
    return f"{text}\n/** {ROUTES} */\nexport const batched = new Set([\n{routes}]);\n"


def go(constants: Constants, paths: list[str]) -> str:
    text = f'{GENERATED_POLICY}\nimport "time"\n\n// {ABOUT}\nconst (\n'
    for name, value, is_time, about in constants:
        exported = name.title().replace("_", "")
        text += f"\t// {about}\n\t{exported} = {value}{' * time.Millisecond' if is_time else ''}\n"
    keys = [f'"POST {path}":' for path in paths]
    routes = "".join(f"\t{key:{max(map(len, keys))}} true,\n" for key in keys)
    return f"{text})\n\n// {ROUTES}\nvar Batched = map[string]bool{{\n{routes}}}\n"


def rust(constants: Constants, paths: list[str], header: str) -> str:
    text = f"//! {ABOUT}\n//! {header}\n\nuse std::time::Duration;\n\n"
    for name, value, is_time, about in constants:
        typed = f"Duration = Duration::from_millis({value:_})" if is_time else f"usize = {value:_}"
        text += f"/// {about}\npub(crate) const {name.upper()}: {typed};\n"
    text += f"\n/// {ROUTES} Each row has the path segments after `/v1`, and `*` matches any segment.\n"
    text += f"pub(crate) const BATCHED: [[&str; {SEGMENTS}]; {len(paths)}] = [\n"
    for path in paths:
        segments = ["*" if segment.startswith("{") else segment for segment in path.split("/")[2:]]
        if len(segments) >= SEGMENTS:
            raise SystemExit(f"raise SEGMENTS in clients/generate/policy.py for {path}")
        padded = segments + [""] * (SEGMENTS - len(segments))
        text += "    [" + ", ".join(f'"{segment}"' for segment in padded) + "],\n"
    return text + "];\n"
