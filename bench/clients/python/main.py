"""Measures one job of one Python library, and prints a JSON line. `cargo xtask bench clients` runs it."""

import argparse
import dataclasses
import importlib
import json
import uuid

JOBS = {
    "willow": ("enqueue", "worker", "lock"),
    "dramatiq": ("enqueue", "worker"),
    "celery": ("enqueue", "worker"),
    "redis-py": ("lock",),
}
WARM_UP = 100


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--system", required=True, choices=JOBS)
    parser.add_argument("--job", required=True)
    parser.add_argument("--url", required=True)
    parser.add_argument("--count", required=True, type=int)
    options = parser.parse_args()
    if options.job not in JOBS[options.system]:
        parser.error(f"the jobs of {options.system} are: {', '.join(JOBS[options.system])}")
    if options.count < 1:
        parser.error("--count must be at least 1")
    job = getattr(importlib.import_module(f"with_{options.system.replace('-', '_')}"), options.job)
    result = job(options.url, f"bench-{uuid.uuid4().hex[:12]}", WARM_UP, options.count)
    print(json.dumps(dataclasses.asdict(result)))


if __name__ == "__main__":
    main()
