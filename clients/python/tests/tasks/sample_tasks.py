"""The tasks for the tests of the command."""

import asyncio
import ctypes
import logging
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from willow_client.tasks import App, Job

app = App()

KEPT: list[bytes] = []


@app.task(keys="tenant", retries=1, backoff="0s")
async def resume(job: Job, tenant: str) -> int:
    await job.asave_checkpoint((job.checkpoint or 0) + 1)
    if job.checkpoint == 1:
        job.snooze("0s")
    if job.checkpoint == 2:
        raise KeyError("subject")
    logging.getLogger("shop").info("resumed")
    job.used(tokens=7)
    job.progress("all")
    return await asyncio.to_thread(os.getpid)


@app.task(retries=0)
def call_partner(job: Job) -> None:
    job.down("1h", limit="partner")


@app.task(retries=0)
def crash() -> None:
    logging.getLogger("shop").info("about to crash")
    os._exit(3)


@app.task(retries=0)
def spin() -> None:
    """Starts a program that keeps the worker's output open, and then holds the GIL."""
    subprocess.Popen(["sleep", "600"])
    re.match("(a+)+b", "a" * 36)


@app.task
def hold_gil() -> None:
    ctypes.PyDLL(None).system(b"echo holding >&2; sleep 300")


@app.task(retries=0)
def fork(code: int) -> int:
    if child := os.fork():
        sys.stdout.close()
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    sys.exit(code)


@app.task
def wait_for(path: Path) -> None:
    print("waiting in", os.getpid(), file=sys.stderr)
    while not path.exists():
        time.sleep(0.01)


@app.task(retries=0)
async def block_loop() -> None:
    print("blocking", file=sys.stderr)
    time.sleep(600)


@app.task(retries=0, timeout="1m")
def allocate(size: int) -> int:
    KEPT.append(b"x" * size)
    return os.getpid()


@app.batch_task(size=3, retries=0)
def halve(jobs: list[Job], numbers: list[int]) -> list[int | Exception]:
    jobs[-1].progress("last")
    return [ValueError("odd") if number % 2 else number // 2 for number in numbers]
