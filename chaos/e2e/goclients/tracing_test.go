package goclients

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func TestEachStepIsOneSpanInTheTaskTrace(t *testing.T) {
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	spans := tracetest.NewSpanRecorder()
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("shop")
	app := newApp(t, durable.Config{OutageWait: 10 * time.Minute, Middleware: []durable.Middleware{Tracing(tracer)}})
	order := durable.Task(app, "place:order", func(ctx context.Context, _ any) (any, error) {
		_, _ = durable.Do(ctx, "quote", func(context.Context) (any, error) { return nil, errors.New("no quote") }, durable.Retries(0))
		if err := durable.Sleep(ctx, "pause", time.Hour); err != nil {
			return nil, err
		}
		return durable.Do(ctx, "ship", func(ctx context.Context) (any, error) {
			_, request := tracer.Start(ctx, "POST")
			request.End()
			return nil, nil
		})
	})
	traced := durable.Spec(func(s *api.TaskSpec) { s.Traceparent = "00-" + traceID + "-00f067aa0ba902b7-01" })
	if _, err := durabletest.New(t.Context(), order, nil, traced).Result(); err != nil {
		t.Fatal(err)
	}
	var got []string
	paths := map[trace.SpanID]string{}
	for _, span := range spans.Started() {
		path := paths[span.Parent().SpanID()] + "/" + span.Name()
		paths[span.SpanContext().SpanID()] = path
		if id := span.SpanContext().TraceID().String(); id != traceID || span.EndTime().IsZero() {
			t.Errorf("%s: got the trace %s and the end %v, want an ended span in %s", path, id, span.EndTime(), traceID)
		}
		if span.Status().Code == codes.Error {
			path += " failed"
		}
		if path != "/place:order" {
			got = append(got, path)
		}
	}
	if want := []string{"/place:order/quote failed", "/place:order/ship", "/place:order/ship/POST"}; !slices.Equal(got, want) {
		t.Errorf("got the spans %q, want %q", got, want)
	}
}
