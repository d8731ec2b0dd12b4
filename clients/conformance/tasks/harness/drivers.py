"""Runs drivers as producers and workers. README.md has their protocol."""

import contextlib
import json
import os
import subprocess
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

from .programs import Language, Programs
from .space import Space
from .spec import App, Json
from .waiting import DEADLINE, pause, wait_for

MESSAGE = "@driver "
"""Begins each line of the protocol. Other lines are the log."""

LOG_LINES = 40
"""How much of each log a failed test shows."""


class CommandError(Exception):
    """The task layer has refused a command."""


class Driver:
    """One process. A worker is a producer, too."""

    def __init__(self, name: str, command: list[str], environment: dict[str, str]) -> None:
        self.name = name
        self.log: list[str] = []
        self.runs: list[Json] = []
        """The calls of task functions so far."""
        self._replies = SimpleQueue[Json]()
        self._process = subprocess.Popen(
            command,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout
        with self._process.stdout as lines:
            for line in lines:
                # A logger may write a line and its end separately.
                text, _, message = line.partition(MESSAGE)
                if text.strip():
                    self.log.append(text.rstrip())
                if message.endswith("\n"):
                    self._receive(json.loads(message))
        self._replies.put({"exited": True})

    def _receive(self, message: Json) -> None:
        if "run" in message:
            self.runs.append(message["run"])
        else:
            self._replies.put(message)

    def call(self, do: str, **arguments: object) -> Any:
        assert self._process.stdin
        print(json.dumps({"do": do, **arguments}), file=self._process.stdin, flush=True)
        reply = self._replies.get(timeout=DEADLINE)
        assert "exited" not in reply, f"{self.name} has exited"
        if "error" in reply:
            raise CommandError(reply["error"])
        return reply.get("reply")

    def enqueue(self, task: str, input: Json) -> str:
        return str(self.call("enqueue", task=task, input=input))

    def runs_of(self, id: str) -> list[Json]:
        return [run for run in self.runs if run["id"] == id]

    def wait_for_run(self, id: str) -> Json:
        return wait_for(lambda: self.runs_of(id), f"{self.name} to run the job {id}")[0]

    def is_running(self) -> bool:
        return self._process.poll() is None

    def terminate(self) -> None:
        self._process.terminate()

    def wait(self) -> int:
        """Returns the exit code."""
        code = self._process.wait(DEADLINE)
        self._reader.join(DEADLINE)
        return code

    def stop(self) -> None:
        self.terminate()
        assert self.wait() == 0

    def kill(self) -> None:
        self._process.kill()
        self.wait()

    def close(self) -> None:
        self.kill()
        assert self._process.stdin
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()


class Fleet:
    """The drivers of one test."""

    def __init__(self, space: Space, programs: Programs) -> None:
        self._space, self._programs = space, programs
        self.drivers: list[Driver] = []

    def producer(self, language: Language, app: App, programs: Programs | None = None) -> Driver:
        programs = programs or self._programs
        return self._start(language, app, programs, programs.producer(language))

    def worker(self, language: Language, app: App, *options: str, meanwhile: Callable[[], None] = pause) -> Driver:
        """Starts a worker, and waits until it has registered."""
        worker = self.command(language, app, "--name", self._next_name(language), *options)
        wait_for(lambda: worker.name in self._space.workers() or not worker.is_running(), worker.name, meanwhile)
        assert worker.is_running(), f"{worker.name} has exited"
        return worker

    def command(self, language: Language, app: App, *options: str, programs: Programs | None = None) -> Driver:
        """Starts the worker command."""
        programs = programs or self._programs
        return self._start(language, app, programs, [*programs.worker(language), *options])

    def _next_name(self, language: Language) -> str:
        return f"{language}-{len(self.drivers) + 1}"

    def _start(self, language: Language, app: App, programs: Programs, command: list[str]) -> Driver:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("WILLOW_")}
        environment = inherited | {
            "WILLOW_SERVER": self._space.server,
            "WILLOW_SPACE": self._space.name,
            "CONFORMANCE_APP": json.dumps(app),
            "PYTHONPATH": programs.python_path,
            # Otherwise, each process would compile its modules again.
            "PYTHONDONTWRITEBYTECODE": "",
        }
        self.drivers.append(Driver(self._next_name(language), command, environment))
        return self.drivers[-1]

    def close(self) -> None:
        for driver in self.drivers:
            driver.close()
            print(f"--- {driver.name}", *(line[:400] for line in driver.log[-LOG_LINES:]), sep="\n")
