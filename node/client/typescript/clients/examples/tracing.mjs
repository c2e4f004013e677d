// Middleware that makes each run of a handler, and each step that runs, a span in the task's trace.
//
//   new NodeTracerProvider({ spanProcessors }).register();
//   const app = new App({ outageWait: "10m", middleware: [tracing] });

import { context, propagation, ROOT_CONTEXT, SpanStatusCode, trace } from "@opentelemetry/api";

const tracer = trace.getTracer("worker");

function inSpan(name, attributes, parent, next) {
  return tracer.startActiveSpan(name, { attributes }, parent, async (span) => {
    const { status, error } = await next();
    if (status === "failed") span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
    span.setAttribute("quorate.status", status);
    span.end();
  });
}

/** @type {import("quorate").Middleware} */
export const tracing = {
  attempt({ taskId, capability, attempt, traceparent, tracestate }, next) {
    const parent = propagation.extract(ROOT_CONTEXT, { traceparent, tracestate });
    return inSpan(capability, { "quorate.task_id": taskId, "quorate.attempt": attempt }, parent, next);
  },
  step(step, next) {
    return step.replayed ? next() : inSpan(step.name, { "quorate.try": step.try }, context.active(), next);
  },
};
