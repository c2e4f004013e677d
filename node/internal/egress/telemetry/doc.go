// Package telemetry exports task spans to an OpenTelemetry collector, using OTLP over HTTP.
//
// A node with a configured endpoint follows the audit records of the shards that it leads. It emits
// a span for each finished attempt, and a parent span when the task finishes. Spans join the trace
// that the task was submitted with, or else a trace derived from the task ID. Without an endpoint,
// the package does nothing.
//
// The export queue is bounded. Spans are dropped while the collector is unavailable, and counted in
// quorate_l2_spans_total.
package telemetry
