"""Random versions of one app."""

from dataclasses import dataclass, replace
from random import Random

from .spec import OPTIONAL_FIELDS, App, Json, Limit, OptionalField, Task

QUEUES = ("tasks", "urgent", "bulk")
CRONS = (None, "0 3 29 2 *", "0 4 29 2 *")
CHANGES = ("parameters", "limits", "name", "queue", "schedule")


@dataclass(frozen=True)
class Version:
    """An app with one task for the load, and one with a schedule. The defaults are its first version."""

    number: int = 0
    knows: frozenset[OptionalField] = frozenset()
    names: tuple[str, ...] = ("send",)
    """The last one is the task's name, and the others are its aliases."""
    queue: str = QUEUES[0]
    concurrency: int = 3
    is_per_tenant: bool = False
    shared_rate: int | None = 1000
    cron: str | None = CRONS[1]

    @property
    def name(self) -> str:
        return self.names[-1]

    def changed(self, change: str, number: int, random: Random) -> "Version":
        self = replace(self, number=number)
        match change:
            case "parameters":
                return replace(self, knows=self.knows ^ {random.choice(OPTIONAL_FIELDS)})
            case "limits":
                concurrency = random.choice([limit for limit in range(2, 7) if limit != self.concurrency])
                rate = random.choice([None, 500, 1000, 2000])
                return replace(self, concurrency=concurrency, is_per_tenant=random.random() < 0.5, shared_rate=rate)
            case "name":
                return replace(self, names=(*self.names, f"send-{number}"))
            case "queue":
                return replace(self, queue=random.choice([queue for queue in QUEUES if queue != self.queue]))
        return replace(self, cron=random.choice([cron for cron in CRONS if cron != self.cron]))

    def limits(self) -> list[Limit]:
        concurrency: Limit = {"limit": self.concurrency}
        if self.is_per_tenant:
            concurrency["per"] = "tenant"
        shared: list[Limit] = (
            [{"limit": self.shared_rate, "per_ms": 1000, "name": "provider"}] if self.shared_rate else []
        )
        return [concurrency, *shared]

    def schedules(self) -> list[tuple[str, Json, list[str]]]:
        return [(self.queue, {"task": "report"}, [self.cron])] if self.cron else []

    def tasks(self, parameters: bool) -> list[Task]:
        retries: Task = {"queue": self.queue, "retries": 20, "backoff_ms": 10, "lease_ms": 3000}
        send: Task = {"name": self.name, "knows": sorted(self.knows), "parameters": parameters, "limits": self.limits()}
        report: Task = {"name": "report", "kind": "cron"}
        if len(self.names) > 1:
            send["aliases"] = list(self.names[:-1])
        if self.cron:
            report["schedule"] = self.cron
        return [send | retries, report | retries]

    def app(self, parameters: bool) -> App:
        return {"name": "shop", "version": f"v{self.number}", "tasks": self.tasks(parameters)}
