package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestStreamOmitsSignalTimeouts(t *testing.T) {
	for kind, want := range map[string]string{api.StepSignal: "", api.StepValue: "step s failed: late\n"} {
		var got strings.Builder
		p := streamPrinter{con: console{out: &got, err: &got}}
		step := &api.Step{Kind: kind, State: api.StepFailed, ErrorCode: "timed_out", Error: "late"}
		if err := p.print(api.StreamEvent{Type: api.StreamEventStep, Name: "s", Step: step}); err != nil || got.String() != want {
			t.Errorf("the timeout of a %s printed %q with error %v, want %q", kind, got.String(), err, want)
		}
	}
}
