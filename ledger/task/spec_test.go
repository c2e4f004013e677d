package task

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestAffinityIsValidated(t *testing.T) {
	parent := shard.NewTaskID(1, 1, 1)
	for name, c := range map[string]struct {
		format uint8
		key    string
		wait   int64
		parent shard.TaskID
		want   shard.Code
	}{
		"at the limits":        {shard.Format3, strings.Repeat("k", MaxAffinityBytes), MaxAffinityWaitMillis, shard.TaskID{}, shard.OK},
		"child without a key":  {shard.Format3, "", 5, parent, shard.OK},
		"child at format 2":    {shard.Format2, "", 0, parent, shard.OK},
		"key at format 2":      {shard.Format2, "k", 0, shard.TaskID{}, shard.UpgradeNotFinished},
		"wait at format 2":     {shard.Format2, "", 5, parent, shard.UpgradeNotFinished},
		"long key":             {shard.Format3, strings.Repeat("k", MaxAffinityBytes+1), 0, shard.TaskID{}, shard.Invalid},
		"long wait":            {shard.Format3, "k", MaxAffinityWaitMillis + 1, shard.TaskID{}, shard.Invalid},
		"negative wait":        {shard.Format3, "k", -1, shard.TaskID{}, shard.Invalid},
		"wait without a cause": {shard.Format3, "", 5, shard.TaskID{}, shard.Invalid},
	} {
		s, id := testSpec(), shard.NewTaskID(3, 4, 5)
		s.Affinity, s.AffinityWaitMillis, s.Parent = c.key, c.wait, c.parent
		for _, cmd := range []shard.Command{submitOf(id, s), &Declare{ID: id, RequestHash: RequestHash(&s), Spec: s}} {
			tasks, _ := newTestTasks(t, 3, ledgertest.NewMemCold())
			tasks.Apply(shard.At{Index: 1, Term: 1, TimeMillis: 10}, (&shard.Format{Version: c.format}).Append(nil), nil)
			o, events := tasks.Apply(shard.At{Index: 2, Term: 1, TimeMillis: 10}, cmd.Append(nil), nil)
			if o.Code != c.want || (len(events) == 1) != (c.want == shard.OK) {
				t.Fatalf("%s: %T returned %+v and %d events, want %v", name, cmd, o, len(events), c.want)
			}
			if c.want != shard.OK {
				continue
			}
			var live Brief
			tasks.Live(func(b Brief) bool { live = b; return true })
			if b := events[0].Brief; b != live || b.Affinity != c.key || b.AffinityWaitMillis != c.wait || b.Parent != c.parent {
				t.Errorf("%s: the event has %+v, and Live %+v", name, b, live)
			}
			var offer Task
			task, _, err := tasks.Task(id)
			if err != nil || RequestHash(&task.Spec) != RequestHash(&s) || !tasks.Offer(&id, &offer) || offer.Spec.Affinity != c.key {
				t.Errorf("%s: stored %+v, offered %+v: %v", name, task.Spec, offer.Spec, err)
			}
		}
	}
}

func TestAffinityIsPartOfTheRequest(t *testing.T) {
	plain, keyed, waiting := testSpec(), testSpec(), testSpec()
	keyed.Affinity, waiting.Affinity, waiting.AffinityWaitMillis = "k", "k", 1
	if RequestHash(&plain) == RequestHash(&keyed) || RequestHash(&keyed) == RequestHash(&waiting) {
		t.Error("the request hash ignores the key or the wait")
	}
	if plain.Format() != shard.Format1 || keyed.Format() != shard.Format3 {
		t.Errorf("formats %d and %d, want 1 and 3", plain.Format(), keyed.Format())
	}
}

func TestActionQualifiers(t *testing.T) {
	for action, want := range map[string][]string{
		"deploy": nil, "deployer": nil, "@deploy": nil,
		"deploy@": {"deploy"}, "deploy@small": {"deploy"}, "deploy@smaller": {"deploy"},
		"deploy@small@gpu": {"deploy@small", "deploy"}, "@deploy@small": {"@deploy"},
	} {
		if got := CoveringActions(action); !slices.Equal(got, want) {
			t.Errorf("CoveringActions(%q) = %q, want %q", action, got, want)
		}
		for _, name := range []string{"", "deploy", "deploy@small", "@deploy"} {
			covers := name == action || slices.Contains(want, name)
			if ActionCovers(name, action) != covers {
				t.Errorf("%q covers %q: want %t", name, action, covers)
			}
		}
	}
}
