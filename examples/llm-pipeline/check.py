"""Runs the pipeline under a flood, crashes and redeploys, and exits with 1 if it misses one of four targets.

It starts its own Willow server (WILLOW_BIN, or `willow` in the PATH), the mock LLM and the workers.
"""

import argparse
import asyncio
import contextlib
import itertools
import os
import random
import sys
import time
from asyncio.subprocess import PIPE, Process
from collections import Counter, deque
from pathlib import Path

import httpx
from willow_client import AsyncClient, WillowError, testing

import figures
import pipeline
from figures import Document
from mock_llm import Call, summary_of

FLOODER = "tenant-0"
WORKERS = 3

UPLOAD_PAUSE = 0.25
"""The time between two uploads of the other tenants, which take turns, in seconds."""

PROGRESS_PAUSE = 5.0


class Processes:
    """Starts the programs of this folder, and kills those that are left at the end."""

    def __init__(self, server: str) -> None:
        # The user's space and credentials are meant for another server.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("WILLOW_")}
        self.environment["WILLOW_SERVER"] = server
        self._started: list[Process] = []

    async def start(self, program: str, *arguments: str) -> tuple[Process, str]:
        """Returns when the program has printed its first line, and returns that too."""
        command = [sys.executable, str(Path(__file__).with_name(program)), *arguments]
        process = await asyncio.create_subprocess_exec(
            *command, env=self.environment, stdout=PIPE, preexec_fn=testing.end_with_parent()
        )
        self._started.append(process)
        if not (process.stdout and (line := await process.stdout.readline())):
            raise RuntimeError(f"{program} did not start; see its error above")
        return process, line.decode().strip()

    async def aclose(self) -> None:
        for process in reversed(self._started):
            if process.returncode is None:
                process.kill()
            await process.wait()


class Fleet:
    """The worker processes."""

    def __init__(self, processes: Processes) -> None:
        self._processes = processes
        self._workers: deque[Process] = deque()
        self.kills: list[float] = []
        self.redeploys = 0

    async def add(self) -> None:
        worker, _ = await self._processes.start("pipeline.py")
        self._workers.append(worker)

    async def crash(self) -> None:
        print("killing a worker (SIGKILL)")
        worker = self._workers.popleft()
        worker.kill()
        await worker.wait()
        self.kills.append(time.monotonic())
        await self.add()

    async def redeploy(self) -> None:
        print("redeploying all workers, one at a time (SIGTERM)")
        for _ in range(WORKERS):
            await self.add()
            worker = self._workers.popleft()
            worker.terminate()
            await worker.wait()
        self.redeploys += 1


class Scenario:
    """One tenant uploads a huge document. Until it has its report, the others upload small ones."""

    def __init__(self, client: AsyncClient, fleet: Fleet, options: argparse.Namespace) -> None:
        self._client, self._fleet, self._options = client, fleet, options
        self._flood_pages = pipeline.pages_of(client, FLOODER, "flood")
        self._began = time.monotonic()
        # Each wait for a report takes a connection, and hundreds of them would slow down the checker itself.
        self._downloads = asyncio.Semaphore(4)

    async def run(self) -> tuple[Document, list[Document]]:
        # So its progress can be read from the start.
        await self._flood_pages.create()
        async with asyncio.TaskGroup() as tasks:
            flood = tasks.create_task(self._upload(FLOODER, "flood", self._options.pages))
            tasks.create_task(self._disrupt(flood))
            tasks.create_task(self._show_progress(flood))
            uploads: list[asyncio.Task[Document]] = []
            others = range(1, self._options.tenants)
            for number, tenant in enumerate(itertools.cycle(others)):
                # On a busy machine, endless uploads could arrive faster than the workers finish them.
                if number >= len(others) and (flood.done() or self._options.results_only):
                    break
                uploads.append(tasks.create_task(self._upload(f"tenant-{tenant}", f"memo-{number}", 1 + number % 3)))
                await asyncio.sleep(UPLOAD_PAUSE)
        return flood.result(), [upload.result() for upload in uploads]

    async def _upload(self, tenant: str, name: str, pages: int) -> Document:
        lengths = random.Random(name)
        texts = [f"Page {page} of {name} ".ljust(lengths.randint(300, 750), ".") for page in range(pages)]
        document = Document(time.monotonic(), expected=[summary_of(text) for text in texts], report=[])
        try:
            report = await pipeline.submit(self._client, tenant, name, texts)
            async with self._downloads:
                left = document.submitted + self._options.timeout - time.monotonic()
                document.report = await report.result(timeout=left)
        except WillowError as error:
            print(f"{tenant} got no report for {name}: {error}")
        return document

    async def _disrupt(self, flood: asyncio.Task[Document]) -> None:
        """Spreads the disruptions over the pages of the flood, so they happen at any speed."""
        crash, redeploy = self._fleet.crash, self._fleet.redeploy
        steps = [crash, redeploy] if self._options.results_only else [crash, crash, redeploy] * 2
        for number, step in enumerate(steps, 1):
            due = self._options.pages * number / (len(steps) + 1)
            while not flood.done() and (await self._flood_pages.get())["done"] < due:
                await asyncio.sleep(0.2)
            await step()

    async def _show_progress(self, flood: asyncio.Task[Document]) -> None:
        while not flood.done():
            await asyncio.wait([flood], timeout=PROGRESS_PAUSE)
            group, seconds = await self._flood_pages.get(), time.monotonic() - self._began
            print(f"{seconds:4.0f} s  {group['done']:,} of {group['total']:,} pages done, {group['failed']} failed")


async def check(server: str, options: argparse.Namespace) -> bool:
    async with contextlib.aclosing(Processes(server)) as processes, AsyncClient(server) as client:
        fault_every = max(options.pages // 21, 50)
        _, llm = await processes.start("mock_llm.py", f"--unlucky-tenant={FLOODER}", f"--fault-every={fault_every}")
        processes.environment["LLM_URL"] = llm
        if options.results_only:
            processes.environment["MAX_RUNTIME_MS"] = "10000"
        fleet = Fleet(processes)
        for _ in range(WORKERS):
            await fleet.add()
        flood, others = await Scenario(client, fleet, options).run()
        calls = [Call(**call) for call in httpx.get(f"{llm}/calls", timeout=60, trust_env=False).json()]

    outcomes = Counter(call.outcome for call in calls)
    print(f"\ntenants: {options.tenants}, workers killed: {len(fleet.kills)}, redeploys: {fleet.redeploys}")
    print(f"injected overloads (429): {outcomes['overloaded']}, hung calls: {outcomes['hung']}")
    print(f"calls abandoned by their worker: {outcomes['abandoned']}\n")
    timed = [figures.limits(calls), figures.budget(calls, FLOODER), figures.waits(calls, others, fleet.kills)]
    checked = [*([] if options.results_only else timed), figures.results([flood, *others])]
    for figure in checked:
        print("ok    " if figure.is_met else "MISSED", figure.text)
    return all(figure.is_met for figure in checked)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--tenants", type=int, default=50, help="including the one that floods")
    parser.add_argument("--pages", type=int, default=10_000, help="of the flooding tenant's document")
    parser.add_argument("--timeout", type=float, default=400, help="the longest wait for a report, in seconds")
    parser.add_argument("--results-only", action="store_true", help="skip the targets that need a quiet machine")
    options = parser.parse_args()
    if options.tenants < 2 or options.pages < 1:
        parser.error("give at least 2 tenants and 1 page")
    with testing.server() as server:
        print(f"console: {server.url}")
        is_met = asyncio.run(check(server.url, options))
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
