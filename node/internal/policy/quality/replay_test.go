package quality

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Replay evaluates stored results and reports missing ones as unknown.
func TestReplay(t *testing.T) {
	digest := func(s string) string { sum := sha256.Sum256([]byte(s)); return hex.EncodeToString(sum[:]) }
	const gate = `{"capability":"write:*","schema":{"type":"object"},"expression":"result.n > input.n"}`
	for i, c := range []struct {
		gate   string
		record api.Record
		task   *api.Task
		want   string // original outcome, replayed outcome, deciding check, missing data
	}{
		{gate, api.Record{Verb: "complete", To: "completed"}, &api.Task{Result: json.RawMessage(`{"n":2}`)}, "completed completed  "},
		{gate, api.Record{Verb: "complete", To: "completed"}, &api.Task{Result: json.RawMessage(`{"n":1}`)}, "completed refused expression "},
		{gate, api.Record{Verb: "checked", To: "completed"}, &api.Task{Result: json.RawMessage(`3`)}, "completed refused schema "},
		{gate, api.Record{Verb: "complete", To: "completed"}, nil, "completed unknown  the result"},
		{gate, api.Record{Verb: "complete", To: "completed", Result: digest("1")}, &api.Task{}, "completed unknown  the result"}, // erased
		{gate, api.Record{Verb: "fail", To: "ready", Detail: "refused by tests, error sha256:00", Result: digest(`{"n":2}`)}, &api.Task{Result: json.RawMessage(`{"n":2}`)}, "refused completed  "},
		{gate, api.Record{Verb: "fail", To: "ready", Detail: "refused by tests, error sha256:00", Result: digest(`{"n":1}`)}, &api.Task{Result: json.RawMessage(`{"n":2}`)}, "refused unknown  the result"},
		{gate, api.Record{Verb: "fail", To: "ready", Detail: "error sha256:00"}, &api.Task{}, ""},
		{gate, api.Record{Verb: "complete", To: "completed", Action: "read"}, &api.Task{}, ""},
		{gate, api.Record{Verb: "checked", To: "submitted", Detail: "asked t2"}, &api.Task{}, ""},
		{`{"expression":"true","check":{"action":"review"}}`, api.Record{Verb: "complete", To: "completed"}, &api.Task{Result: json.RawMessage(`1`)}, "completed unknown check another agent’s answer"},
	} {
		r, err := NewReplay([]byte(c.gate))
		if err != nil {
			t.Fatal(err)
		}
		if c.record.TaskID, c.record.Target = "t1", "x"; c.record.Action == "" {
			c.record.Action = "write"
		}
		if c.task != nil {
			if c.task.State, c.task.Input = c.record.To, json.RawMessage(`{"n":1}`); c.record.Result == "" && len(c.task.Result) > 0 {
				c.record.Result = digest(string(c.task.Result) + " ") // as it was sent
			}
		}
		r.Add(&c.record)
		if err := r.Judge(t.Context(), func(context.Context, string) (*api.Task, error) { return c.task, nil }); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, d := range r.Differences() {
			got += strings.Join([]string{d.Then, d.Now, d.Rule, d.Unknown}, " ")
		}
		if got != c.want {
			t.Errorf("%d: %q, want %q", i, got, c.want)
		}
	}
}

// Replay reads at most the limit of tasks, and stops if the node is unavailable.
func TestReplayOfMany(t *testing.T) {
	r, err := NewReplay([]byte(`{"expression":"result"}`))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 * maxSample {
		r.Add(&api.Record{Verb: "complete", To: "completed", TaskID: fmt.Sprint(i), Result: "00"})
	}
	gone := errors.New("gone")
	if err := r.Judge(t.Context(), func(context.Context, string) (*api.Task, error) { return nil, gone }); !errors.Is(err, gone) {
		t.Errorf("%v", err)
	}
	if err := r.Judge(t.Context(), func(_ context.Context, id string) (*api.Task, error) {
		return &api.Task{State: "completed", Result: json.RawMessage(fmt.Sprint(len(id)%2 == 0))}, nil
	}); err != nil {
		t.Fatal(err)
	}
	count := 0
	for _, d := range r.Differences() {
		count += d.Count
	}
	if n, of := r.Drawn(); n != maxSample || of != 3*maxSample || count != n {
		t.Errorf("%d of %d drawn, %d judged", n, of, count)
	}
}
