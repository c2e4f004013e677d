package tasks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/spec"
)

// alone returns a Tasks that can validate submissions but has no log.
func alone() *Tasks {
	r := route.New(&route.Settings{Now: time.Now, Clock: clock.New(time.Now)}, bootstrap.Identity{Shards: 5}, 100, nil, nil)
	fleets := fleet.New(r, resource.NewStore(r, nil))
	e := eligibility.New(r, fleets, nil, nil, nil)
	return New(r, rules.New(r, fleets, e, nil), e, quality.New(r, fleets, nil), nil, nil, nil)
}

// The fast path for a task similar to the previous one builds the same command as the slow path.
// Invalid tasks fall back to the slow path.
func TestCopyOf(t *testing.T) {
	n := alone()
	specs := []api.TaskSpec{{Action: "a", Target: "b", Guarantee: "best_effort", SessionID: "s", Input: json.RawMessage(`1`)},
		{Action: "a", Target: "b", Guarantee: "best_effort", SessionID: "s", Input: json.RawMessage(`{"x":2}`), IdempotencyKey: "k"}}
	batch := &batchEncoder{builder: builder{owners: n.ownersOf(n.Ctx, nil), by: "me", now: 7, keyless: 3, serial: 9}, seals: make([]ledger.Sealed, 10)}
	var room ledger.Submit
	if _, _, err := n.taskCommand(&batch.builder, &room, &specs[0], 0, nil); err != nil {
		t.Fatal(err)
	}
	batch.template = n.newTemplate(specs, &room)
	got := n.fromTemplate(batch, &specs[1], 1)
	if _, _, err := n.taskCommand(&batch.builder, &room, &specs[1], 1, nil); err != nil || got == nil {
		t.Fatal(got, err)
	}
	if want := room.Append(nil); !bytes.Equal(got.Append(nil), want) || spec.DeclaredID(got).Shard() != n.HomeShard("default", "k") {
		t.Errorf("%x, want %x", got.Append(nil), want)
	}
	for name, spoil := range map[string]func(*api.TaskSpec){
		"bad JSON":     func(s *api.TaskSpec) { s.Input = json.RawMessage(`{`) },
		"a large one":  func(s *api.TaskSpec) { s.Input = make([]byte, 101) },
		"a long key":   func(s *api.TaskSpec) { s.IdempotencyKey = string(make([]byte, spec.MaxKeyBytes+1)) },
		"another kind": func(s *api.TaskSpec) { s.Action = "c" },
	} {
		s := specs[1]
		if spoil(&s); n.fromTemplate(batch, &s, 1) != nil {
			t.Errorf("%s was taken", name)
		}
	}
	n.Cfg.HasPolicy = true
	if m := n.newTemplate(specs, &room); m.spec != nil {
		t.Error("a policy that may look at the input is not asked")
	}
}

// BenchmarkSubmitCommands measures validating 256 tasks and converting them to commands.
func BenchmarkSubmitCommands(b *testing.B) {
	c := alone()
	c.MaxPayloadBytes = 1 << 20
	specs := make([]api.TaskSpec, 256)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "bench", Target: "task", IdempotencyKey: fmt.Sprint("some-run-", i), LeaseSeconds: 15, Input: fmt.Appendf(nil, `{"seq":%d,"due":%d,"pad":"%080d"}`, i, i, i)}
	}
	b.ReportAllocs()
	for i := 0; i < b.N; i += len(specs) {
		c.benchCommands(b, specs)
	}
}

func (n *Tasks) benchCommands(b *testing.B, specs []api.TaskSpec) {
	batch := &batchEncoder{builder: builder{owners: n.ownersOf(n.Ctx, nil), by: "me", now: n.LedgerMillis(), keyless: n.anyShard()}, seals: make([]ledger.Sealed, len(specs))}
	for i := range specs {
		if _, ruled, err := n.batchCommand(b.Context(), batch, specs, i); err != nil || ruled != nil {
			b.Fatal(err)
		}
	}
}
