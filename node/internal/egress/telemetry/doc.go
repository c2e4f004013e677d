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
// docs/reference/otel-variables.md has the spans, and the rules for retrying an export.
//
// # Tests
//
//   - Trace context and progress cross A2A, remote agents and MCP. Run
//     "go test -tags integration ./node/internal/server/clustertest -run Cross".
//   - Span export retries, and flushes at shutdown. Run
//     "go test -tags integration ./node/internal/egress/telemetry ./node/internal/egress/clustertest -run 'Retries|Span'".
package telemetry
