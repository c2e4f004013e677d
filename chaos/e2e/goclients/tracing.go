package goclients

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorate/quorate/node/client/durable"
)

// Tracing makes each call of a handler, and each step that runs, a span in the task's trace. Copy it, and pass it in
// [durable.Config.Middleware].
func Tracing(tracer trace.Tracer) durable.Middleware {
	inSpan := func(ctx context.Context, name string, next durable.Next, attributes ...attribute.KeyValue) {
		ctx, span := tracer.Start(ctx, name, trace.WithAttributes(attributes...))
		defer span.End()
		if err := next(ctx).Err; err != nil {
			span.RecordError(err)
			span.SetStatus(codes.Error, err.Error())
		}
	}
	return durable.Middleware{
		Attempt: func(ctx context.Context, task durable.AttemptInfo, next durable.Next) {
			parent := propagation.MapCarrier{"traceparent": task.Traceparent, "tracestate": task.Tracestate}
			inSpan(propagation.TraceContext{}.Extract(ctx, parent), task.Capability, next, attribute.String("quorate.task.id", task.TaskID))
		},
		Step: func(ctx context.Context, step durable.StepInfo, next durable.Next) {
			if step.Replayed {
				next(ctx)
				return
			}
			inSpan(ctx, step.Name, next, attribute.Int("quorate.step.try", step.Try))
		},
	}
}
