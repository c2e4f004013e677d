package task

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestResultClassIsNotInherited(t *testing.T) {
	for _, p := range []shard.Provenance{{}, {Token: "t", Classes: []string{"personal"}, Ancestors: []shard.TaskID{{1}}, CreatedIn: shard.TaskID{1}}} {
		p.ResultClass = "internal"
		b := p.Encode()
		got := classesIn(b, nil)
		if got.Result != p.ResultClass || !slices.Equal(got.Inherited, p.Classes) || createdIn(b) != p.CreatedIn {
			t.Errorf("%+v decodes as %+v, created in %s", p, got, createdIn(b))
		}
		var child shard.Provenance
		child.Inherit(shard.TaskID{2}, new(shard.DecodeProvenance(b)), "ann", "")
		if child.ResultClass != "" {
			t.Errorf("a child has the result class %q, want none", child.ResultClass)
		}
	}
}

func TestOutcomeWithoutSensitiveClassesAllocatesNothing(t *testing.T) {
	s := testSpec()
	s.Provenance = (&shard.Provenance{Token: "t", Ancestors: []shard.TaskID{{1}}, Requesters: []string{"ann"}}).Encode()
	e, result := &entry{spec: s.Append(nil)}, []byte("1")
	if n := testing.AllocsPerRun(10, func() { e.dataClasses().OfOutcome(shard.StateCompleted, result, "") }); n != 0 {
		t.Errorf("%g allocations, want 0", n)
	}
}

func TestTakeClasses(t *testing.T) {
	w := newOutageWorld(t, 1)
	id := w.submit(RetryPolicy{})
	if o := w.apply(id.Shard(), &TakeClasses{ID: id, Classes: []string{"public"}}); o.Code != shard.Invalid {
		t.Errorf("a class that is not sensitive: %+v, want Invalid", o)
	}
	take := &TakeClasses{ID: id, Classes: []string{"personal"}, Salt: [16]byte{1}}
	w.do(id, take)
	if o := w.apply(id.Shard(), take); !o.Replayed {
		t.Errorf("a repetition: %+v, want Replayed", o)
	}
	for i := range 2 * maxTakenClasses {
		w.do(id, &TakeClasses{ID: id, Classes: []string{fmt.Sprint("class", i)}})
	}
	task := w.get(id)
	got := task.DataClasses()
	if got.Own != "personal" || len(got.Inherited) != maxTakenClasses || task.Txn.Terms.Salt == ([16]byte{}) {
		t.Errorf("got the class %q and %d others, want personal, %d others and a salt", got.Own, len(got.Inherited), maxTakenClasses)
	}
}

func TestRepairedReportKeepsItsClasses(t *testing.T) {
	c := newLossRun(t, 1)
	var parent shard.TaskID
	var child *Declare
	for child == nil || child.ID.Shard() == parent.Shard() {
		parent = c.declare("parent", nil)
		child = c.declaration("look", fmt.Sprint("look-", len(c.ids)), func(d *Declare) {
			d.Spec.Parent = parent
			d.Terms.Classification = "personal"
		})
	}
	c.must(parent.Shard(), &SaveSteps{Claim: c.claim(parent), Steps: []NewStep{{Name: "look", Kind: StepChild, Task: child.Append(nil)}}})
	c.settle()
	before := map[uint32]shardCopy{parent.Shard(): c.checkpoint(parent.Shard())}
	claim := c.claim(child.ID)
	c.must(child.ID.Shard(), &Complete{ID: child.ID, Agent: claim.Agent, Epoch: claim.Epoch, Result: []byte(`"record"`)})
	c.settle()

	c.lose(before)
	classes := func() []string { return shard.DecodeProvenance(c.task(parent).Spec.Provenance).Classes }
	if got := classes(); len(got) > 0 {
		t.Fatalf("the restored parent has the classes %v, want none", got)
	}
	c.settle()
	if got := classes(); !slices.Equal(got, []string{"personal"}) {
		t.Errorf("after the repair, the parent has the classes %v, want personal", got)
	}
}
