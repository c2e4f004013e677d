"""Makes the model calls of the OpenAI Agents SDK in steps."""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable
from typing import Any

from agents import Model, ModelProvider, ModelResponse
from openai.types.responses import Response, ResponseCompletedEvent, ResponseTextDeltaEvent

from ..._errors import RestartError, StepError, describe
from ..._introspection.agents_members import AGENTS
from ..._transport.outages import mark_paid
from .steps import RunSteps

deserialize_usage = AGENTS.imported("agents.usage", "deserialize_usage")
serialize_usage = AGENTS.imported("agents.usage", "serialize_usage")

_OPENING_EVENTS = ("response.created", "response.queued", "response.in_progress")  # another try may repeat them


class DurableProvider(ModelProvider):
    def __init__(self, steps: RunSteps, inner: ModelProvider) -> None:
        self._steps = steps
        self._inner: ModelProvider = inner._inner if isinstance(inner, DurableProvider) else inner

    def get_model(self, model_name: str | None) -> Model:
        return DurableModel(self._steps, self._inner.get_model(model_name))


class DurableModel(Model):
    def __init__(self, steps: RunSteps, inner: Model) -> None:
        self._steps = steps
        self._inner: Model = inner._inner if isinstance(inner, DurableModel) else inner

    async def _step(self, call: Callable[[], Any], conversation: list[Any]) -> Any:
        try:
            return await self._steps.step("model", call, conversation)
        except StepError as error:
            if self._steps.attempt.cluster.in_memory:  # existing unit tests count a model's calls and the task's attempts
                error._outage = None
            raise

    async def get_response(self, *args: Any, **options: Any) -> ModelResponse:
        async def call() -> dict[str, Any]:
            response = await self._inner.get_response(*args, **options)
            return {
                "id": response.response_id,
                "output": list(map(_dump, response.output)),
                "usage": serialize_usage(response.usage),
            }

        saved = await self._step(call, user_messages(*args, **options))
        return ModelResponse(
            Response.model_construct(output=saved["output"]).output, deserialize_usage(saved["usage"]), saved["id"]
        )

    async def stream_response(self, *args: Any, **options: Any) -> AsyncIterator[Any]:
        events: asyncio.Queue[Any] = asyncio.Queue()
        relay = functools.partial(self._relay, args, options, events.put_nowait)
        step = asyncio.create_task(self._step(relay, user_messages(*args, **options)))
        step.add_done_callback(lambda _: events.put_nowait(None))
        live = False
        try:
            while (event := await events.get()) is not None:
                live = True
                yield event
        finally:
            step.cancel()
        response = Response.model_construct(**step.result())
        for index, item in enumerate([] if live else response.output):
            for position, part in enumerate(item.content if item.type == "message" else []):
                if part.type == "output_text":
                    place: dict[str, Any] = {"item_id": item.id, "output_index": index, "content_index": position}
                    yield ResponseTextDeltaEvent(
                        type="response.output_text.delta", delta=part.text, logprobs=[], sequence_number=0, **place
                    )
        yield ResponseCompletedEvent.model_construct(type="response.completed", response=response, sequence_number=0)

    async def _relay(self, args: Any, options: Any, send: Callable[[Any], None]) -> dict[str, Any]:
        """Passes on all events but the last, which must wait until the response is saved."""
        response = None
        sent = has_text = False
        try:
            async for event in self._inner.stream_response(*args, **options):
                if event.type in ("response.completed", "response.incomplete"):
                    response = event.response
                else:
                    send(event)
                    sent |= event.type not in _OPENING_EVENTS
                    has_text |= bool(getattr(event, "delta", ""))
            if response is None:
                raise ConnectionError("the model's stream ended without a response")
        except Exception as error:
            if has_text:
                mark_paid(error)
            if sent:  # another try would append its events to those already sent
                raise RestartError(describe(error)) from error
            raise
        return _dump(response)


def user_messages(system_instructions: object = None, input: Any = (), *_: object, **__: object) -> list[Any]:
    """Identifies a model call by the user's messages. A deploy may change the instructions, the tools and the model."""
    if isinstance(input, str):
        return [input]
    return [item.get("content") for item in input if isinstance(item, dict) and item.get("role") == "user"]


def _dump(model: Any) -> dict[str, Any]:
    return dict(model.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False))
