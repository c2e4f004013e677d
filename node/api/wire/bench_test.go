package wire

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// BenchmarkWire encodes and decodes a task's messages: submit, acknowledge, push and settle.
func BenchmarkWire(b *testing.B) {
	const batch = 256
	input := []byte(`{"seq":123,"due":456,"pad":"` + strings.Repeat("x", 99) + `"}`)
	submit := &SubmitRequest{Seq: 1, Tasks: [][]api.TaskSpec{make([]api.TaskSpec, batch)}}
	verdicts := &SubmitResponse{Seq: 1, Verdicts: make([]api.SubmitVerdict, batch)}
	push := &SessionResponse{Tasks: make([]api.Lease, batch)}
	settle := &SessionRequest{Settle: make([]api.Settlement, batch)}
	for i := range batch {
		id := fmt.Sprintf("t%026d", i)
		submit.Tasks[0][i] = api.TaskSpec{Action: "bench", Target: "task", IdempotencyKey: fmt.Sprint("key-of-it-", i), LeaseSeconds: 15, Input: input, Guarantee: "at_least_once"}
		verdicts.Verdicts[i] = api.SubmitVerdict{TaskID: id, State: "ready"}
		push.Tasks[i] = api.Lease{TaskID: id, Epoch: 1<<40 + 1, FleetID: "default", Action: "bench", Target: "task", Input: input, Priority: "normal",
			Guarantee: "at_least_once", Attempt: 1, LeaseSeconds: 15, IdempotencyKey: fmt.Sprint("key-of-it-", i)}
		settle.Settle[i] = api.Settlement{TaskID: id, Epoch: 1<<40 + 1, Verdict: "complete", Result: []byte(`{"done":true}`)}
	}
	for _, m := range []struct {
		name string
		m    any
		into func() any
	}{{"submit", submit, func() any { return &SubmitRequest{} }}, {"verdicts", verdicts, func() any { return &SubmitResponse{} }},
		{"push", push, func() any { return &SessionResponse{} }}, {"settle", settle, func() any { return &SessionRequest{} }}} {
		raw, err := Proto{}.Marshal(m.m)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(m.name+"/write", func(b *testing.B) {
			for i := 0; i < b.N; i += batch {
				if raw, err = (Proto{}).MarshalAppend(raw[:0], m.m); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(m.name+"/read", func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; i < b.N; i += batch {
				if err := (Proto{}).Unmarshal(raw, m.into()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
