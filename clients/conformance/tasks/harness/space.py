"""What an operator sees and does. It uses plain HTTP, so that no client checks itself."""

import uuid
from typing import Any

import httpx

from .spec import Json
from .waiting import DEADLINE, wait_until_equal


class ApiError(Exception):
    def __init__(self, problem: Json) -> None:
        super().__init__(problem)
        self.code: str = problem["code"]


class Space:
    """A new space on the shared server."""

    def __init__(self, server: str, http: httpx.Client) -> None:
        self.server, self.name, self._http = server, f"test-{uuid.uuid4().hex[:12]}", http
        http.post(f"{server}/v1/spaces", json={"name": self.name}, timeout=DEADLINE).raise_for_status()

    def call(self, method: str, path: str, body: Json | None = None) -> Any:
        response = self._http.request(
            method, f"{self.server}/v1/spaces/{self.name}/{path}", json=body, timeout=DEADLINE
        )
        if response.is_error:
            raise ApiError(response.json())
        return response.json() if response.content else None

    def query(self, path: str) -> list[Json]:
        """Returns all pages."""
        pages = [self.call("POST", path, {})]
        while token := pages[-1].get("next_page_token"):
            pages.append(self.call("POST", path, {"page_token": token}))
        return [item for page in pages for item in page["items"]]

    def queues(self) -> list[str]:
        return sorted(queue["name"] for queue in self.query("queues/query"))

    def rules(self) -> dict[str, Json]:
        return {rule["name"]: rule for rule in self.query("limiter/rules/query") if rule["state"] != "deleting"}

    def limits(self) -> dict[str, int]:
        return {name: rule["limit"] for name, rule in self.rules().items()}

    def schedules(self) -> list[tuple[str, Json, list[str]]]:
        """Returns the queue, key values and cron expressions of each."""
        return [
            (queue, schedule["key_values"], schedule["cron"])
            for queue in self.queues()
            for schedule in self.query(f"queues/{queue}/schedules/query")
        ]

    def workers(self) -> dict[str, Json]:
        return {worker["name"]: worker for worker in self.call("GET", "workers")["workers"]}

    def job(self, id: str, queue: str = "tasks") -> Json:
        job: Json = self.call("GET", f"queues/{queue}/jobs/{id}")
        return job

    def jobs(self, task: str, queue: str = "tasks") -> list[Json]:
        return [job for job in self.query(f"queues/{queue}/jobs/query") if job["key_values"]["task"] == task]

    def attempts(self, id: str, queue: str = "tasks") -> list[Json]:
        attempts: list[Json] = self.call("GET", f"queues/{queue}/jobs/{id}/logs")["attempts"]
        return attempts

    def wait_for_state(self, id: str, state: str, queue: str = "tasks") -> Json:
        wait_until_equal(lambda: self.job(id, queue)["state"], state)
        return self.job(id, queue)
