"""Small programs with their right results. chaos/e2e/applications provides the cluster, and also runs them on released SDKs.

SDK_RELEASE names such a release. A program must then get another result if, and only if, it lists that release.
"""

import asyncio
import io
import json
import logging
import os
import threading
import unittest
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.error import HTTPError

import quorate
from quorate import AsyncContext, Context, StepError, TaskFailedError

RELEASE = os.environ.get("SDK_RELEASE", "")[:7]
FORMAT_5 = ("b5ab321",)
FORMAT_6 = ("7b2c566",)
BOTH = FORMAT_5 + FORMAT_6
TIMEOUT = 90
SUSPENSION = "2s"  # long enough for a replay
ROUND_SECONDS = 1.5
REPLY_SECONDS = 15  # for a signal that was sent, on a busy machine

app = quorate.App()
target = uuid.uuid4().hex
calls: Counter[str] = Counter()


@dataclass
class Program:
    task: quorate.Task[Any, Any]
    right: Any
    wrong_in: tuple[str, ...]
    is_retried: bool  # on request, after it has failed


PROGRAMS: dict[str, Program] = {}


def program(right: Any, wrong_in: tuple[str, ...] = (), is_retried: bool = False, **options: Any) -> Callable[[Any], None]:
    def declare(handler: Any) -> None:
        task = app.task(f"{handler.__name__}:{target}", retry_delay=0.01, **options)(handler)
        PROGRAMS[handler.__name__] = Program(task, right, wrong_in, is_retried)

    return declare


def count(name: str) -> int:
    calls[name] += 1
    return calls[name]


def fail_once(name: str) -> str:
    if count(name) == 1:
        raise RuntimeError("the first call fails")
    return "ok"


# Submissions.

flaky = app.task(f"flaky:{target}", retries=0)(lambda t, name: fail_once(name))
counted = app.task(f"counted:{target}")(lambda t, name: count(name))
listener = app.task(f"listener:{target}", retries=0)(lambda t, name: [t.signal("word", timeout=30), fail_once(name)])


@program("ok", FORMAT_6, retries=1)
def failed_job(t: Context, name: str) -> str:
    job = flaky.submit(name)
    t.step("note", int)
    return job.result()


@program("ok", FORMAT_6, is_retried=True, retries=0)
def failed_job_and_requested_retry(t: Context, name: str) -> str:
    job = flaky.submit(name)
    t.step("note", int)
    return job.result()


@program("ok", FORMAT_6, retries=1)
def failed_job_in_a_step(t: Context, name: str) -> str:
    job = flaky.submit(name)
    return t.step("wait", job.result)


@program("ok", FORMAT_6)
def failed_job_and_release(t: Context, name: str) -> str:
    job = flaky.submit(name)
    t.step("note", int)
    with suppress(TaskFailedError):
        return job.result()
    raise quorate.ReleaseError if count(f"{name}/releases") == 1 else quorate.PermanentError


@program("ok", FORMAT_6, retries=1)
async def failed_job_and_alert(t: AsyncContext, name: str) -> str:
    job = await flaky.submit_async(name)
    try:
        return await job.result_async()
    except TaskFailedError:
        await t.step("alert", int)
        raise


@program(["hi", "ok"], FORMAT_6)
def failed_job_with_a_signal(t: Context, name: str) -> list[str]:
    job = listener.submit(name)
    job.signal("word", "hi")
    t.step("note", int)
    return job.result()


@program(3, BOTH)
def failed_job_among_equal_ones(t: Context, name: str) -> int:
    jobs = flaky.submit_many([name, name])
    t.step("note", int)
    for job in jobs:
        job.result()
    t.sleep("pause", SUSPENSION)
    return calls[name]


@program(False, FORMAT_6)
def cancelled_job(t: Context, name: str) -> bool:
    job = counted.submit(name, delay="1h")
    t.step("note", int)
    if t.attempt == 1:
        job.cancel()
        t.step("clean up", int)
        raise RuntimeError("try again")
    return job.status()["state"] == "cancelled"


@program("cancelled", FORMAT_5)
def job_that_a_step_has_cancelled(t: Context, name: str) -> str:
    reminder = counted.submit(name, delay="1h")
    t.step("cancel", reminder.cancel)
    t.step("note", int)
    fail_once(name)
    return reminder.status()["state"]


@program(["cached", 1], FORMAT_5)
def handled_job(t: Context, name: str) -> list[Any]:
    try:
        value = flaky.submit(name).result()
    except TaskFailedError:
        value = t.step("fallback", str, "cached")
    fail_once(f"{name}/handler")
    t.sleep("pause", SUSPENSION)
    return [value, calls[name]]


@program(1, FORMAT_5)
def job_that_fails_during_a_wait(t: Context, name: str) -> int:
    job = flaky.submit(name)
    t.sleep("pause", SUSPENSION)
    with suppress(TaskFailedError):
        job.result()
    return calls[name]


@program(1, FORMAT_5)
def completed_job(t: Context, name: str) -> int:
    job = counted.submit(name)
    t.step("note", int)
    value = job.result()
    fail_once(f"{name}/handler")
    return value


# Abandoned waits.


def reply(task_id: str, value: str) -> None:
    app.handle(task_id).signal("reply", value)


@program([None, "a", "b"], BOTH)
async def reminders(t: AsyncContext, name: str) -> list[str | None]:
    rounds = []
    for value in "abc":
        try:
            rounds.append(await asyncio.wait_for(t.signal("reply"), REPLY_SECONDS if rounds else ROUND_SECONDS))
        except TimeoutError:
            rounds.append(None)
        await t.step("remind", reply, t.id, value)
    await t.sleep("pause", SUSPENSION)
    return rounds


@program(["late", "a"], BOTH)
async def race_with_a_sleep(t: AsyncContext, name: str) -> list[str]:
    signal = asyncio.create_task(t.signal("reply"))
    sleep = asyncio.create_task(t.sleep("limit", SUSPENSION))
    done, _ = await asyncio.wait([signal, sleep], return_when=asyncio.FIRST_COMPLETED)
    signal.cancel()
    await t.step("remind", reply, t.id, "a")
    value = await t.signal("reply", timeout=1)
    await t.sleep("pause", SUSPENSION)
    return ["early" if signal in done else "late", value]


@program("a", retries=1)
async def timeout_that_fails_the_attempt(t: AsyncContext, name: str) -> str:
    try:
        return await asyncio.wait_for(t.signal("reply"), ROUND_SECONDS if t.attempt == 1 else REPLY_SECONDS)
    except TimeoutError:
        await t.step("remind", reply, t.id, "a")
        raise


@program("a")
async def timeout_that_a_deploy_removes(t: AsyncContext, name: str) -> str:
    with suppress(TimeoutError):
        return await asyncio.wait_for(t.signal("reply"), 0.1 if count(name) == 1 else None)
    await t.step("remind", reply, t.id, "a")
    await t.sleep("pause", SUSPENSION)
    return "not replayed"


@program("a")
async def shielded_wait(t: AsyncContext, name: str) -> str:
    signal = asyncio.create_task(t.signal("reply"))
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.shield(signal), 0.1)
    await t.step("remind", reply, t.id, "a")
    return await signal


@program("timed out")
async def timeout_of_the_next_wait(t: AsyncContext, name: str) -> str:
    with suppress(TimeoutError):
        await asyncio.wait_for(t.signal("reply", timeout="1h"), 0.1)
    with suppress(quorate.StepTimeoutError):
        await t.signal("reply", timeout=SUSPENSION)
    return "timed out"


# Rejected requests and streams.


def reject(name: str, times: int, code: str) -> str:
    if count(name) <= times:
        body = io.BufferedReader(io.BytesIO(json.dumps({"error": {"code": code}}).encode()))
        raise HTTPError("", 400, "Bad Request", {}, body)
    return "ok"


@program(1, BOTH)
def oversized_prompt(t: Context, name: str) -> int:
    with suppress(StepError):
        t.step("ask", reject, name, 99, "context_length_exceeded")
    return calls[name]


@program("ok")
def larger_model_in_the_next_attempt(t: Context, name: str) -> str:
    return t.step("ask", lambda: reject(name, 99 if t.attempt == 1 else 0, "context_length_exceeded"))


@program("ok", retries=0)
def oversized_prompt_with_retries(t: Context, name: str) -> str:
    return t.step("ask", reject, name, 1, "context_length_exceeded", retries=1)


@program("ok", retries=0)
def other_bad_request(t: Context, name: str) -> str:
    return t.step("ask", reject, name, 2, "tool_use_failed")


@program("ab")
def stream_that_is_cut_five_times(t: Context, name: str) -> str:
    def text() -> Iterator[str]:
        yield "a"
        if count(name) <= 5:
            raise ConnectionResetError
        yield "b"

    return t.stream("answer", text)


# Checkpoints.


def copy_rows(t: Context, name: str) -> int:
    """Ends the run once, after its first row. Returns how many rows it has copied in all runs."""
    for row in range(t.checkpoint or 0, 3):
        copied = count(name)
        t.save(row + 1)
        if copied == 1:
            raise quorate.ReleaseError
    return calls[name]


@program(3)
def resumable_step(t: Context, name: str) -> int:
    return t.step("copy", copy_rows, t, name)


@program([1, 2, 3])
def passed_cursor(t: Context, name: str) -> list[int]:
    def advance() -> int:
        t.save((t.checkpoint or 0) + 1)
        return t.checkpoint

    pages = [t.step("page", advance), t.step("page", advance)]
    t.sleep("pause", SUSPENSION)
    return [*pages, t.step("last", advance)]


@program(["handler", "step"])
def checkpoint_of_handler_and_step(t: Context, name: str) -> list[str]:
    if t.checkpoint is None:
        t.save("handler")
    seen = t.step("read", lambda: t.checkpoint)
    t.step("write", t.save, "step")
    t.sleep("pause", SUSPENSION)
    return [seen, t.checkpoint]


@program({"row": 1})
def checkpoint_in_the_api(t: Context, name: str) -> Any:
    t.save({"row": 0})
    t.step("write", t.save, {"row": 1})
    return app.handle(t.id).status()["checkpoint"]["state"]


@program({"row": 0})
def assigned_checkpoint(t: Context, name: str) -> Any:
    t.checkpoint = t.checkpoint or {"row": 0}
    return t.step("read", lambda: t.checkpoint)


def outcome(name: str) -> Any:
    handle = PROGRAMS[name].task.submit(name)
    if PROGRAMS[name].is_retried:
        with suppress(TaskFailedError):
            handle.result(TIMEOUT)
        handle.retry()
    try:
        return handle.result(TIMEOUT)
    except TaskFailedError as error:
        return error


class Programs(unittest.TestCase):
    def test_results(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        threading.Thread(target=app.run, kwargs={"slots": 64, "drain": 0}, daemon=True).start()
        self.addCleanup(app.stop)
        with ThreadPoolExecutor(len(PROGRAMS)) as pool:
            outcomes = {name: pool.submit(outcome, name) for name in PROGRAMS}
        for name, expected in PROGRAMS.items():
            with self.subTest(name):
                check = self.assertNotEqual if RELEASE in expected.wrong_in else self.assertEqual
                check(outcomes[name].result(), expected.right)
