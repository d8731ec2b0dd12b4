"""Background jobs as typed functions. Start with `App`."""

from importlib import import_module
from importlib.util import find_spec

if find_spec("pydantic") is None:
    raise ModuleNotFoundError('tasks need Pydantic; run: pip install "willow-client[tasks]"', name="pydantic")
if [int(part) for part in import_module("pydantic").VERSION.split(".")[:2] if part.isdecimal()] < [2, 13]:
    raise ImportError('tasks need Pydantic 2.13 or later; run: pip install --upgrade "pydantic<3"', name="pydantic")

from .._leases.overload import signal_from
from .._workers.outcomes import GiveUp
from ._app import App
from ._codec import InvalidInputError, InvalidResultError
from ._durations import Duration
from ._failure import Failure
from ._handler import Handler
from ._handles import Handle, MapHandle, Progress, Status
from ._job import Job, JobLogFilter, current_job
from ._limits import Concurrency, Rate
from ._map import Map, Merge
from ._producer import NewJob
from ._push import Response
from ._task import AsyncTask, BatchTask, SyncTask, Task

__all__ = [
    "App",
    "AsyncTask",
    "BatchTask",
    "Concurrency",
    "Duration",
    "Failure",
    "GiveUp",
    "Handle",
    "Handler",
    "InvalidInputError",
    "InvalidResultError",
    "Job",
    "JobLogFilter",
    "Map",
    "MapHandle",
    "Merge",
    "NewJob",
    "Progress",
    "Rate",
    "Response",
    "Status",
    "SyncTask",
    "Task",
    "current_job",
    "signal_from",
]
