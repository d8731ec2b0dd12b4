"""The command `willow-worker`, as real processes."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sample_tasks import allocate, block_loop, call_partner, crash, fork, halve, hold_gil, resume, spin, wait_for

from willow_client import Client, NotDoneError, testing
from willow_client.tasks import App, _command

pytestmark = pytest.mark.usefixtures("willow")


@contextlib.contextmanager
def worker(*arguments: str, folder: Path = Path(__file__).parent) -> Iterator[subprocess.Popen[str]]:
    command = [str(Path(sys.executable).with_name("willow-worker")), *arguments]
    with subprocess.Popen(command, cwd=folder, stderr=subprocess.PIPE, text=True, process_group=0) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.wait(120)


def read_until(process: subprocess.Popen[str], wanted: str) -> str:
    assert process.stderr
    log = ""
    while wanted not in log:
        line = process.stderr.readline()
        assert line, log
        log += line
    return log


def test_processes_are_killed_and_replaced(willow: Client) -> None:
    crashed, hung, resumed = crash.enqueue(), spin.options(timeout="300ms").enqueue(), resume.enqueue("acme")
    forked, halves = fork.map([4, 5]).enqueue(), halve.enqueue_many([3, 4])
    signalled = call_partner.enqueue()
    newer = willow.queue("tasks").enqueue(key_values={"task": "crash"}, declared={"fields": ["gently"]})["item"]
    with worker("sample_tasks", "--processes=1", "--until-empty", "--keep-logs=all") as process:
        # The output ends only when all descendants have ended.
        log = process.communicate(timeout=120)[1]
    assert process.returncode == 0, log
    for handle, reason in [(crashed, "exited with code 3"), (hung, "timed out")]:
        with pytest.raises(NotDoneError, match=reason):
            handle.result("0s")
    assert resumed.result("0s") != process.pid
    assert signalled.status().state == "delayed" and "not under the adaptive limit partner" in log
    assert forked.result("0s") == [4, 5]
    assert (halves[0].status().reason, halves[1].result("0s")) == ("ValueError: odd", 2)
    assert willow.queue("tasks").finished_items.get(halves[1].id)["progress"] == "last"
    assert "does not know the field `gently`" in willow.queue("tasks").get_item(newer)["reason"]
    assert "max_runtime_ms" not in log and "another App" not in log
    [done] = willow.queue("tasks").finished_items.find('task = "resume"', data=True)
    [failed] = done["failed_attempts"]
    assert (done["used"], done["progress"]) == ({"tokens": 7}, "all")
    assert failed["reason"].startswith("KeyError: 'subject' (sample_tasks.py:") and "in resume" in failed["traceback"]
    assert f"shop: resumed [queue=tasks, task=resume, tenant=acme, attempt=2, job={resumed.id}]" in log
    assert crashed.logs()[0]["logs"].endswith("Z INFO shop: about to crash\n")
    assert resumed.logs()[-1]["logs"].split(" ", 1)[1] == "INFO shop: resumed\n"


def test_processes_are_recycled() -> None:
    handles = allocate.enqueue_many([0, 0, 160_000_000, 0])
    bounds = ["--max-jobs=2", "--max-memory=150MB"]
    with worker("sample_tasks", "--task=allocate", "--processes=1", "--until-empty", *bounds) as process:
        log = process.communicate(timeout=120)[1]
    first, second, large, last = (handle.result("0s") for handle in handles)
    assert first == second != large != last and "has run 2 jobs" in log and " MiB" in log


def test_the_grace_period_bounds_a_blocked_event_loop(willow: Client) -> None:
    handle = block_loop.options(lease="1h").enqueue()
    with worker("sample_tasks", "--grace=0s", "--name=blocked") as process:
        read_until(process, "blocking")
        assert [each["name"] for each in willow.registered_workers.list()["workers"]] == ["blocked"]
    item = willow.queue("tasks").get_item(handle.id)
    assert (process.returncode, item["state"], item["attempts"]) == (0, "waiting", 0)


def test_one_ctrl_c_lets_the_job_finish_with_reload(tmp_path: Path) -> None:
    handle = wait_for.enqueue(tmp_path / "go")
    with worker("sample_tasks", "--task=wait_for", "--reload", "--grace=5m") as process:
        read_until(process, "waiting in")
        os.killpg(process.pid, signal.SIGINT)
        read_until(process, "waiting for the running jobs")
        (tmp_path / "go").touch()
        assert process.wait(120) == 0
    assert handle.status().state == "done"


def test_apply_needs_no_worker(
    willow: Client, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "path", sys.path.copy())
    for options, queues in [(["--dry-run"], []), ([], ["tasks"])]:
        monkeypatch.setattr(sys, "argv", ["willow-worker", "sample_tasks", "--apply", *options])
        _command.main()
        assert "create task " in capsys.readouterr().out and [queue["name"] for queue in willow.queues.find()] == queues


def test_a_signal_to_all_processes_lets_the_job_finish(tmp_path: Path) -> None:
    handle = wait_for.enqueue(tmp_path / "go")
    with worker("sample_tasks:app", "--task=wait_for", "--processes=1", "--grace=5m") as process:
        os.kill(int(read_until(process, "waiting in").split()[-1]), signal.SIGTERM)
        process.terminate()
        (tmp_path / "go").touch()
        assert process.wait() == 0
    assert handle.status().state == "done"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_no_process_outlives_the_worker(willow: Client, tmp_path: Path, number: int) -> None:
    handle = wait_for.enqueue(tmp_path / "never")
    with worker("sample_tasks.py", "--task=wait_for", "--processes=1", "--grace=0s") as process:
        read_until(process, "waiting in")
        process.send_signal(number)
        process.communicate(timeout=120)
    assert willow.queue("tasks").get_item(handle.id)["attempts"] == (0 if number == signal.SIGTERM else 1)


@pytest.mark.skipif(sys.platform != "linux", reason="needs F_SETSIG")
def test_a_job_that_holds_the_gil_ends_with_its_worker() -> None:
    hold_gil.enqueue()
    with worker("sample_tasks", "--task=hold_gil", "--processes=1") as process:
        read_until(process, "holding")
        process.kill()
        process.communicate(timeout=120)


def test_the_tasks_of_another_app_are_reported(caplog: pytest.LogCaptureFixture) -> None:
    _command.warn_of_other_apps(App())
    assert "hold_gil" in caplog.text


def test_a_worker_waits_for_its_server(willow_server: testing.Server) -> None:
    willow_server.kill()
    with worker("sample_tasks") as process:
        try:
            read_until(process, "cannot start; retrying")
        finally:
            willow_server.restart()
        assert resume.enqueue("acme").result() == process.pid
    assert process.returncode == 0


def test_reload_survives_a_mistake(tmp_path: Path) -> None:
    module, code = tmp_path / "shop.py", "from willow_client.tasks import App\n@App().task\ndef {}(): pass\n"
    module.write_text(code.format("first"))
    with worker("shop", "--reload", folder=tmp_path) as process:
        read_until(process, "slots: first")
        module.write_text("def (")
        read_until(process, "SyntaxError")
        module.write_text(code.format("second"))
        read_until(process, "slots: second")
        process.terminate()
        process.communicate(timeout=120)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("no_such.tasks", "there is no module"),
        ("json", "found 0 apps"),
        ("sample_tasks:os", "not an App"),
        ("sample_tasks --queue=mails", "use one of: tasks"),
        ("sample_tasks --max-jobs=5", "add --processes"),
        ("sample_tasks --dry-run", "--apply"),
    ],
)
def test_mistakes_are_named(arguments: str, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["willow-worker", *arguments.split()])
    monkeypatch.setattr(sys, "path", sys.path.copy())
    with pytest.raises(SystemExit, match=message):
        _command.main()
