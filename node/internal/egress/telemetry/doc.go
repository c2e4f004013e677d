// Package telemetry exports spans to an OpenTelemetry collector, using OTLP over HTTP.
//
// A node with a configured endpoint follows the audit records of the shards that it leads. It emits
// a span for each finished attempt, and a parent span when the task finishes. Spans join the trace
// that the task was submitted with, or else a trace derived from the task ID. The credential proxy adds
// a span for each model call, which never contains text of the request or the response.
//
// A batch is retried as the OTLP specification describes, and the queue is flushed at shutdown. The queue
// is bounded, and nothing waits for it: spans that do not fit are dropped and counted in quorate_l2_spans_total.
//
// # Spans
//
// Trace context follows W3C Trace Context.
//
//   - "task ACTION" is a child of the submitter's span, or of the parent task's for a child that a step
//     creates.
//   - "attempt ACTION" is a child of the task's span.
//   - A model call, such as "chat MODEL", is a child of the call's traceparent header, or else of the
//     attempt's span. The node that proxied the call exports it.
//
// A task without traceparent gets its own trace, whose ID consists of the task ID's bytes. A lease's
// traceparent names the attempt's span. A node that exports no spans passes on the submitter's value
// instead.
//
// # Export
//
//   - After a connection error or status 429, 502, 503 or 504, a node retries a batch for five minutes,
//     with exponential backoff or as Retry-After says. Any other error drops the batch, and spans rejected
//     in a partial success are not resent.
//   - New spans are dropped while the queue is full. "quorate doctor" reports a failing export.
//   - On SIGTERM, a node spends up to 5 s on sending its remaining spans.
//
// # Limits
//
// At most 16,384 spans wait for the collector. A batch is retried for 5 minutes, and the flush at shutdown may take 5
// s.
//
// # Tests
//
//   - Trace context and progress cross A2A, remote agents and MCP. Run
//     "go test ./node/internal/server/clustertest -run Cross".
//   - Span export retries, and flushes at shutdown. Run
//     "go test ./node/internal/egress/telemetry ./node/internal/egress/clustertest -run 'Retries|Span'".
package telemetry
