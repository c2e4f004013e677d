package task

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func heldTask(t *testing.T) (payloadShard, Claim) {
	p, id := newPayloadShard(t, shard.Format3), shard.NewTaskID(1, 1, 1)
	p.must(submitOf(id, testSpec()))
	return p, Claim{ID: id, Agent: "w", Epoch: 1}
}

func saveValue(by Claim, name string, v []byte) *SaveSteps {
	return &SaveSteps{Claim: by, Steps: []NewStep{{Name: name, Kind: StepValue, Value: v}}}
}

func (p payloadShard) expect(code shard.Code, c shard.Command) {
	p.t.Helper()
	if o := p.apply(c); o.Code != code {
		p.t.Fatalf("%T: %+v, want %s", c, o, code)
	}
}

func TestStepCountLimitAndCost(t *testing.T) {
	p, by := heldTask(t)
	for i := range MaxTaskSteps - 1 {
		p.must(saveValue(by, fmt.Sprint(i), []byte(`1`)))
	}
	p.checkpoint()
	before := p.cold.Gets.Load()
	p.must(saveValue(by, "last", []byte(`1`)))
	// It reads the index of names and, as the first step since a checkpoint, the fleet's total.
	if reads, written := p.cold.Gets.Load()-before, p.checkpoint(); reads > 2 || written > 300 || p.retained() > 100 {
		t.Errorf("the last step took %d reads and wrote %d bytes; %d bytes stay in memory", reads, written, p.retained())
	}
	p.expect(shard.TooManySteps, saveValue(by, "more", []byte(`1`)))
	p.expect(shard.TooManySteps, &Signal{ID: by.ID, Name: "go", Key: "k", Value: []byte(`1`)})
	p.expect(shard.OK, saveValue(by, "7", []byte(`2`)))
}

func TestStepSizeLimits(t *testing.T) {
	p, by := heldTask(t)
	p.expect(shard.StepTooLarge, saveValue(by, "large", noise(1, MaxStepValueBytes+1)))
	large := noise(1, MaxStepValueBytes)
	for i := range MaxTaskStepBytes / MaxStepValueBytes {
		p.must(saveValue(by, fmt.Sprint(i), large))
	}
	p.expect(shard.StepTooLarge, saveValue(by, "more", []byte(`1`)))
	for k, want := range []StepState{StepFailed, StepDone} { // only an effect's result is exempt
		child := shard.NewTaskID(1, 1, uint64(2+k))
		p.must(&SaveSteps{Claim: by, Steps: []NewStep{{Name: child.String(), Kind: StepChild, Effect: k == 1, Task: submitOf(child, testSpec()).Append(nil)}}})
		p.must(&Complete{ID: child, Agent: "w", Epoch: 1, Result: []byte(`1`)})
		if s := must(p.s.Steps(StepQuery{ID: by.ID, Names: []string{child.String()}})).Steps[0]; s.State != want {
			t.Errorf("child %d is %s: %s", k, s.State, s.Error)
		}
	}
}

func TestOlderLeaseCannotSaveSteps(t *testing.T) {
	p, old := heldTask(t)
	p.must(saveValue(Claim{ID: old.ID, Agent: "next", Epoch: 2}, "a", []byte(`1`)))
	p.expect(shard.StaleLease, saveValue(old, "b", []byte(`1`)))
	p.expect(shard.StaleLease, &Suspend{Claim: old})
	p.expect(shard.StaleLease, &FilePart{Claim: old, Name: "f", Value: []byte(`{}`)})
	early := newPayloadShard(t, shard.Format2)
	early.expect(shard.UpgradeNotFinished, saveValue(old, "a", []byte(`1`)))
}

func TestFileParts(t *testing.T) {
	p, by := heldTask(t)
	part := func(upload uint64, index uint32, last string) *FilePart {
		return &FilePart{by, "f", upload, index, noise(upload<<32|uint64(index), FilePartBytes), []byte(last)}
	}
	for index := range uint32(MaxFileBytes / FilePartBytes) {
		p.must(part(1, index, ""))
	}
	p.expect(shard.StepTooLarge, part(1, MaxFileBytes/FilePartBytes, "{}"))
	p.must(part(2, 0, ""))
	p.expect(shard.InProgress, part(1, 0, "")) // a late duplicate
	p.expect(shard.InProgress, part(2, 2, ""))
	p.checkpoint()
	p.must(part(2, 1, "{}"))
	p.must(part(3, 0, "{}")) // the first complete file stays
	s := must(p.s.Steps(StepQuery{ID: by.ID})).Steps[0]
	if s.Parts() != 2 || !bytes.Equal(must(s.Part(0)), part(2, 0, "").Data) || !bytes.Equal(must(s.Part(1)), part(2, 1, "").Data) || p.payloadRows() != 1 {
		t.Errorf("the file has %d parts, and the checkpoint %d", s.Parts(), p.payloadRows())
	}
}

func TestClockStepKeepsSleeps(t *testing.T) {
	p, by := heldTask(t)
	p.must(&SaveSteps{Claim: by, Steps: []NewStep{{Name: "for", Kind: StepSleep, Millis: 500, Relative: true}, {Name: "until", Kind: StepSleep, Millis: 5000}}})
	p.must(&Suspend{by, []string{"for", "until"}, 2})
	p.must(&shard.ClockStep{ToMillis: 1_000_000})
	p.must(&Due{by.ID})
	if x := p.task(by.ID); x.Steps.Need != 1 || x.NotBeforeMillis != 1_000_500 {
		t.Errorf("the task waits for %d steps until %d", x.Steps.Need, x.NotBeforeMillis)
	}
}

func BenchmarkSaveStep(b *testing.B) {
	s, _ := newTestTasks(b, 1, ledgertest.NewMemCold())
	s.journal = journal.New(1, func([]byte) {})
	apply := func(c shard.Command) { s.Apply(shard.At{Index: 1, Term: 1, TimeMillis: 1000}, c.Append(nil), nil) }
	s.reset()
	apply(&shard.AuditFormat{Version: shard.AuditFormatNow})
	apply(&shard.Format{Version: shard.Format3})
	by, names := Claim{Agent: "w", Epoch: 1}, []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}
	for i := 0; b.Loop(); i++ {
		if i%len(names) == 0 {
			by.ID = shard.NewTaskID(1, 1, uint64(i))
			apply(submitOf(by.ID, testSpec()))
		}
		apply(saveValue(by, names[i%len(names)], []byte(`{"ok":true}`)))
	}
}

func TestForkLimits(t *testing.T) {
	p, by := newPayloadShard(t, shard.Format4), Claim{ID: shard.NewTaskID(1, 1, 1), Agent: "w", Epoch: 1}
	p.must(submitOf(by.ID, testSpec()))
	fork := func(n int) *Fork {
		return &Fork{Source: by.ID, Task: submitOf(shard.NewTaskID(1, 1, uint64(2+n)), testSpec()).Append(nil)}
	}
	for n := range MaxForks {
		p.must(fork(n))
	}
	p.expect(shard.Invalid, fork(MaxForks))
	large := &Step{Kind: StepValue, State: StepDone}
	large.stored.ref.size = MaxForkBytes + 1
	if _, o := p.s.readForCopy(new(entry), []*Step{large}, new(rewind)); o.Code != shard.StepTooLarge {
		t.Errorf("got %+v", o)
	}
}

func TestRememberedSignalsLimit(t *testing.T) {
	p, by := newPayloadShard(t, shard.Format4), Claim{ID: shard.NewTaskID(1, 1, 1), Agent: "w", Epoch: 1}
	p.must(submitOf(by.ID, testSpec()))
	signal := func(n int) *Signal { return &Signal{ID: by.ID, Name: "go", Key: fmt.Sprint(n), Value: []byte(`1`)} }
	for n := range RememberedSignals + 1 {
		p.must(&SaveSteps{Claim: by, Steps: []NewStep{{Name: fmt.Sprint("go#", n+1), Kind: StepSignal}}})
		p.must(signal(n))
	}
	p.must(&Continue{Claim: by})
	if p.apply(signal(0)).Replayed || !p.apply(signal(1)).Replayed {
		t.Error("exactly the oldest key must be forgotten")
	}
}
