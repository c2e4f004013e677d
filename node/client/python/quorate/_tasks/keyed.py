"""The client's side of keyed workflows: sending a message, and the handles of a message and of a key."""

import asyncio
import concurrent.futures
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast
from urllib.parse import urlencode

from .._core import codec as _codec
from .._core.blocking import drive, on_thread
from .._core.caller import calling_attempt
from .._core.options import Duration
from .._errors import Cancelled, UnavailableError, WaitTimeoutError
from .._records import Event
from .._transport.link import start
from .attempt import THROTTLED_SECONDS, block, bridge, running_loop
from .events import EventReader
from .long_poll import LongPoll
from .values import PublishedValues

if TYPE_CHECKING:
    from .task import Handle, Task

Out = TypeVar("Out")

MAX_KEY_BYTES = 256


def _check_text(what: str, text: object) -> None:
    with suppress(UnicodeError):  # the cluster would replace a lone surrogate, and so merge two keys
        if isinstance(text, str) and 0 < len(text.encode()) <= MAX_KEY_BYTES:
            return
    raise ValueError(f"{what} is {text!r:.100}; use 1 to {MAX_KEY_BYTES} bytes of text")


def new_message_id() -> str:
    return f"auto-{uuid.uuid4().hex}"


class KeyHandle(PublishedValues, Generic[Out]):
    """One key of a keyed workflow. Each method has a twin for async code."""

    _path = "/v1/keyed"

    def __init__(self, task: "Task[Any, Out]", key: str) -> None:
        _check_text("the key", key)
        self.key = key
        self._task = task
        self._link = task._link
        attempt = calling_attempt()
        fleet = task._link.fleet or (attempt.lease.get("fleet_id") if attempt else None)
        self._fleet = {"fleet_id": fleet} if fleet else {}
        self._query = {"capability": task.capability, "key": key, **self._fleet}

    def __repr__(self) -> str:
        return f"KeyHandle({self._task.capability!r}, {self.key!r})"

    def state(self) -> Out | None:
        """Returns the result of the key's last completed run, or None."""
        return self._decode(self.status().get("state"))

    async def state_async(self) -> Out | None:
        return self._decode((await self.status_async()).get("state"))

    def status(self) -> dict[str, Any]:
        """Returns the key as the HTTP API describes it, with "open_task_id", "last_task_id" and "unread"."""
        return block(self._status())

    async def status_async(self) -> dict[str, Any]:
        return await bridge(self._status())

    def delete(self, *, erase: bool = False) -> None:
        """Deletes the state and the published values. While a run is open, it raises QuorateError with the code key_busy.

        erase first cancels the key's runs and unread messages. It also erases the runs, and needs the role admin.
        """
        block(self._delete(erase))

    async def delete_async(self, *, erase: bool = False) -> None:
        await bridge(self._delete(erase))

    def message(self, message_id: str) -> "Message[Out]":
        """Returns the handle of an earlier message, from its `Message.id`."""
        return Message(self, message_id)

    async def _status(self) -> dict[str, Any]:
        return dict(await self._link.cluster.call("GET", f"{self._path}?{urlencode(self._query)}"))

    async def _delete(self, erase: bool) -> None:
        await self._link.cluster.call("POST", f"{self._path}/delete", {**self._query, "erase": erase})

    def _decode(self, state: Any) -> Out | None:
        if state is None:
            return None
        return cast(Out, _codec.read(self._task._result_type(), state, "the state", self._link.strict))


class Message(Generic[Out]):
    """A message that a quorum has stored. Its reply is the outcome of the run that reads it."""

    def __init__(self, key: KeyHandle[Out], message_id: str) -> None:
        self.id = message_id
        self._key = key

    def __repr__(self) -> str:
        return f"Message({self._key.key!r}, {self.id!r})"

    def run(self, timeout: Duration | None = None) -> "Handle[Out]":
        """Waits until a run has read the message, and returns its handle. May raise WaitTimeoutError."""
        return block(self._run(timeout))

    async def run_async(self, timeout: Duration | None = None) -> "Handle[Out]":
        return await bridge(self._run(timeout))

    def result(self, timeout: Duration | None = None) -> Out:
        """Like Handle.result for the message's run. The result is the state that the run has left."""
        run, task = block(self._outcome(timeout))
        return run._decode(task)

    async def result_async(self, timeout: Duration | None = None) -> Out:
        run, task = await bridge(self._outcome(timeout))
        return run._decode(task)

    def stream(self, after: str = "") -> Iterator[Event]:
        """Like Handle.stream for the message's run."""
        reader = _ReplyReader(self, after)
        try:
            while events := block(reader.read()):
                yield from events
        finally:
            start(reader.close())

    async def stream_async(self, after: str = "") -> AsyncIterator[Event]:
        reader = _ReplyReader(self, after)
        try:
            while events := await bridge(reader.read()):
                for event in events:
                    yield event
        finally:
            start(reader.close())

    async def _run(self, timeout: Duration | None) -> "Handle[Out]":
        return self._key._task.handle(await self._reply("task_id", {}, timeout))

    async def _outcome(self, timeout: Duration | None) -> "tuple[Handle[Out], dict[str, Any]]":
        task = await self._reply("task", {"outcome": "true"}, timeout)
        return self._key._task.handle(task["task_id"]), task

    async def _reply(self, field: str, options: dict[str, str], timeout: Duration | None) -> Any:
        poll = LongPoll(self._key._link, timeout)
        query = {**self._key._query, "message": self.id, **options}
        async with poll.limited(lambda: WaitTimeoutError(f"{self!r} has no reply yet; the key's status() names its open run")):
            while not (reply := await poll.get("/v1/keyed/reply", query)).get(field):
                poll.check()
        return reply[field]


class _ReplyReader:
    """Follows a message to the next run if its wait has lost a race, and resets the text of the earlier run."""

    def __init__(self, message: Message[Any], after: str) -> None:
        self._message = message
        self._after = after
        self._run_id = ""
        self._reader: EventReader | None = None
        self._streamed: set[str] = set()

    async def read(self) -> list[Event]:
        while True:
            if not self._reader:
                run = await self._message._run(None)
                self._run_id = run.id
                self._reader = EventReader(run._link.cluster, f"{run._path}/stream", self._after)
            events = await self._reader.read()
            self._streamed.update(event.step for event in events if event.type == "text")
            if not events or events[-1].type != "end" or (await self._message._run(None)).id == self._run_id:
                return events
            await self.close()
            self._reader = None
            self._after = ""
            resets = [Event("reset", "", step, "", {"step": step}) for step in sorted(self._streamed)]
            self._streamed.clear()
            if resets:
                return resets

    async def close(self) -> None:
        if self._reader:
            await self._reader.close()


class Send(Generic[Out]):
    """One call of Task.send. In a handler it is a step, whichever thread or event loop calls it."""

    def __init__(
        self, task: "Task[Any, Out]", key: str, name: str, value: object, idempotency_key: str | None, customer: str | None = None
    ) -> None:
        self._key = KeyHandle(task, key)
        _check_text("the message's name", name)
        if idempotency_key is not None:
            _check_text("id", idempotency_key)
        self.idempotency_key = idempotency_key
        self.address = f"{task.capability}\n{key}\n{name}"
        self.value = _codec.encode(value)
        self._attempt = calling_attempt()
        spec = task._spec(None, {"customer": customer}) | self._key._fleet
        if task._keyed:  # the declared deadline counts from the start of each run
            spec.pop("deadline", None)
        if self._attempt:
            spec["creator_task_id"] = self._attempt.id
        self._body = {"task": spec, "key": key, "name": name, "value": self.value}
        if ttl := task._keyed.get("state_ttl_seconds"):
            self._body["state_ttl_seconds"] = ttl

    async def post(self, idempotency_key: str) -> str:
        """Runs on the I/O loop, and returns the message's ID."""
        attempt = self._attempt
        cluster = attempt.cluster if attempt and attempt.cluster.in_memory else self._key._link.cluster
        try:
            if not cluster.in_memory:
                await self._key._task._put_limit(self._key._fleet.get("fleet_id"))
            body = {**self._body, "idempotency_key": idempotency_key}
            receipt = await cluster.call("POST", "/v1/keyed/send", body, patience=THROTTLED_SECONDS if attempt else None)
        except UnavailableError as error:
            error.key = idempotency_key
            raise
        return str(receipt["message"])

    def run(self) -> Message[Out]:
        attempt = self._attempt
        if not attempt:
            return self._key.message(block(self.post(self.idempotency_key or new_message_id())))
        assert attempt.handler_loop
        if attempt.handler_loop is running_loop():
            raise RuntimeError("a blocking call would stall every async handler; await send_async")
        steps = attempt.open_steps()
        if steps.is_blocking:
            return self._key.message(drive(steps.send(self)))
        try:
            return self._key.message(asyncio.run_coroutine_threadsafe(steps.send(self), attempt.handler_loop).result())
        except concurrent.futures.CancelledError:
            raise Cancelled("the send was interrupted") from None

    async def run_async(self) -> Message[Out]:
        if not self._attempt:
            return self._key.message(await bridge(self.post(self.idempotency_key or new_message_id())))
        steps = self._attempt.open_steps()
        if steps.is_blocking:
            return cast(Message[Out], await asyncio.wrap_future(on_thread(self.run)))
        return self._key.message(await steps.send(self))
