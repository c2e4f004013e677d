"""Traces a task with OpenTelemetry: each step that runs is a span in the task's trace. Needs opentelemetry-sdk."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from opentelemetry import propagate, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

import quorate

tracer = trace.get_tracer("shop")


class Tracing(quorate.Middleware):
    """quorate.Suspended is not an Exception, so a wait ends its spans without an error."""

    @contextmanager
    def attempt(self, info: quorate.AttemptInfo) -> Iterator[None]:
        parent = propagate.extract({"traceparent": info.traceparent, "tracestate": info.tracestate})
        with tracer.start_as_current_span(info.capability, parent, attributes={"quorate.task.id": info.id}):
            yield

    @contextmanager
    def step(self, info: quorate.StepInfo) -> Iterator[None]:
        with nullcontext() if info.replayed else tracer.start_as_current_span(info.name):
            yield


app = quorate.App(strict=True, outage_wait="10m", middleware=[Tracing()])


def pack(item: str) -> str:
    with tracer.start_as_current_span("find shelf"):  # a child of the step's span
        return f"a parcel of {item}"


def send(parcel: str) -> str:
    return f"sent {parcel}"


@app.task("ship:parcel")
async def ship(t: quorate.AsyncContext, item: str) -> str:
    parcel = await t.step("pack", pack, item)
    await t.sleep("pickup", "2s")
    return await t.step("send", send, parcel)


if __name__ == "__main__":
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(ConsoleSpanExporter()))
    trace.set_tracer_provider(provider)
    app.run()
