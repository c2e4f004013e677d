package task

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// stepWorld is two shards whose cross-shard messages are delayed, repeated and reordered.
type stepWorld struct {
	t      *testing.T
	r      *rand.Rand
	shards [3]*Tasks // by shard number
	colds  [3]*ledgertest.MemCold
	log    [][]byte // of shard 1
	at     []shard.At
	got    []shard.Outcome
	now    int64
	ids    []shard.TaskID
	mail   []Letter
	saved  map[string]string // the outcome of each finished step, by task, name and First

	rewrites bool // use the commands of format 4
	undos    bool // and those of format 5
}

func newStepWorld(t *testing.T, seed uint64) *stepWorld {
	w := &stepWorld{t: t, r: testseed.Rand(seed, 0), now: 1_000_000, saved: map[string]string{}}
	for shardID := uint32(1); shardID <= 2; shardID++ {
		w.colds[shardID] = ledgertest.NewMemCold()
		w.shards[shardID], _ = newTestTasks(t, shardID, w.colds[shardID])
		w.apply(shardID, &shard.AuditFormat{Version: shard.AuditFormatNow})
		w.apply(shardID, &shard.Format{Version: shard.Format3})
	}
	return w
}

func (w *stepWorld) apply(shardID uint32, c shard.Command) shard.Outcome {
	at := shard.At{Index: uint64(len(w.log) + 1), Term: 1, TimeMillis: w.now}
	o, _ := w.shards[shardID].Apply(at, c.Append(nil), nil)
	if shardID == 1 {
		w.log, w.at, w.got = append(w.log, c.Append(nil)), append(w.at, at), append(w.got, o)
	}
	if letters := w.shards[shardID].Outbox(1000); len(letters) > 0 {
		ack := new(Ack)
		for _, l := range letters {
			w.mail, ack.Seqs = append(w.mail, l), append(ack.Seqs, l.Seq)
		}
		w.apply(shardID, ack)
	}
	return o
}

func (w *stepWorld) deliver(repeat bool) {
	k := w.r.IntN(len(w.mail))
	l := w.mail[k]
	if !repeat {
		w.mail = append(w.mail[:k], w.mail[k+1:]...)
	}
	w.apply(l.Shard, must(DecodeCommand(l.Command)))
}

func (w *stepWorld) checkpoint(shard uint32) {
	puts, deletes, _ := w.shards[shard].Freeze()
	w.colds[shard].Write(puts, deletes)
	w.shards[shard].Thaw()
}

func (w *stepWorld) task(id shard.TaskID) (Task, bool) {
	x, ok, err := w.shards[id.Shard()].Task(id)
	if err != nil {
		w.t.Fatal(err)
	}
	return x, ok
}

func (w *stepWorld) steps(id shard.TaskID) (list []Step, sum StepSummary) {
	for q := (StepQuery{ID: id}); ; {
		p := must(w.shards[id.Shard()].Steps(q))
		if list, q.After = append(list, p.Steps...), p.Next; p.Next >= p.Seq {
			return list, p.StepSummary
		}
	}
}

func (w *stepWorld) value() []byte {
	if w.r.IntN(8) == 0 {
		return noise(w.r.Uint64(), 3000)
	}
	return fmt.Append(nil, w.r.IntN(1000))
}

func (w *stepWorld) newStep(parent shard.TaskID) NewStep {
	kind := StepKind(1 + w.r.IntN(5))
	s := NewStep{Name: fmt.Sprintf("%s#%d", kind, 1+w.r.IntN(3)), Kind: kind}
	switch kind {
	case StepValue:
		if s.Value = w.value(); w.r.IntN(5) == 0 {
			s.Value, s.Error = nil, "broken"
		}
	case StepChild:
		spec, id := testSpec(), shard.NewTaskID(uint32(1+w.r.IntN(2)), w.now, w.r.Uint64())
		if s.Detached = w.r.IntN(6) == 0; w.r.IntN(3) == 0 {
			spec.Key = fmt.Sprint("k", w.r.IntN(len(w.ids)/4+1))
		}
		c := submitOf(id, spec)
		c.Spec.Parent, w.ids = parent, append(w.ids, id)
		if s.Task = c.Append(nil); spec.Key != "" && w.r.IntN(2) == 0 {
			c.Spec.Guarantee, c.Spec.Key, s.Effect = shard.ExactlyOnce, "effect "+spec.Key, true
			s.Task = (&Declare{ID: id, Spec: c.Spec, Terms: Terms{Verifier: AnyVerifier}}).Append(nil)
		}
	default:
		s.Value, s.Millis, s.Relative = []byte("?"), w.r.Int64N(5000), kind == StepSleep || w.r.IntN(2) == 0
		if !s.Relative {
			s.Millis = 0
		}
	}
	return s
}

// command returns a random command for a task, usually under its newest lease.
func (w *stepWorld) command(x Task) shard.Command {
	by := Claim{ID: x.ID, Agent: "w", Epoch: x.Epoch + uint64(min(w.r.IntN(10), 1))}
	if x.State == shard.StateRunning || x.State == shard.StateUnknown {
		by.Epoch = x.Epoch
	}
	list, _ := w.steps(x.ID)
	some := Step{Name: "absent"}
	if len(list) > 0 {
		some = list[w.r.IntN(len(list))]
	}
	if w.undos && w.r.IntN(3) == 0 {
		return w.recover(x, by, some)
	}
	if w.rewrites && w.r.IntN(5) == 0 {
		return w.rewrite(x, by, some)
	}
	switch k := w.r.IntN(24); {
	case x.Spec.Guarantee == shard.ExactlyOnce && x.State == shard.StateReady && k > 3:
		return &Lease{ID: x.ID, Agent: "w"}
	case k < 8:
		return &SaveSteps{Claim: by, Steps: []NewStep{w.newStep(x.ID), w.newStep(x.ID)}[:1+w.r.IntN(2)]}
	case k < 11:
		c := &Suspend{Claim: by}
		for _, s := range list[w.r.IntN(len(list)+1):] {
			c.Names, c.Need = append(c.Names, s.Name), c.Need+uint32(max(1-len(c.Names), w.r.IntN(2)))
		}
		return c
	case k < 13:
		return &Signal{ID: x.ID, Name: "signal", Key: fmt.Sprint(w.r.IntN(9)), Value: w.value()}
	default:
		return []shard.Command{
			&AnswerStep{ID: x.ID, Name: some.Name, First: some.First, By: "ann", Value: w.value()},
			&FilePart{by, "file", uint64(w.r.IntN(2)), uint32(w.r.IntN(2)), make([]byte, FilePartBytes*min(w.r.IntN(4), 1)), w.value()[:w.r.IntN(2)]},
			&Due{x.ID}, &Complete{ID: x.ID, Agent: "w", Epoch: by.Epoch, Result: w.value()}, &Fail{ID: x.ID, Agent: "w", Epoch: by.Epoch, Retryable: w.r.IntN(2) == 0},
			&Expire{ID: x.ID, Agent: "w", Epoch: by.Epoch}, &Cancel{ID: x.ID}, &Retry{ID: x.ID}, &RetryFrom{Retry{ID: x.ID}, some.Name}, &Erase{ID: x.ID},
			&shard.ClockStep{ToMillis: w.now + w.r.Int64N(2000)},
		}[k-13]
	}
}

// rewrite returns a random command of format 4.
func (w *stepWorld) rewrite(x Task, by Claim, some Step) shard.Command {
	names := []string{some.Name}
	switch w.r.IntN(7) {
	case 0:
		return &Continue{by, w.value(), StepNotes{Withdrawn: names}}
	case 1:
		id := shard.NewTaskID(x.ID.Shard(), w.now, w.r.Uint64())
		w.ids = append(w.ids, id)
		return &Fork{x.ID, x.Steps.Continuations, some.Name[:len(some.Name)*w.r.IntN(2)], submitOf(id, testSpec()).Append(nil)}
	case 2:
		return &ClaimChild{ID: x.ID, Child: some.Child, Claim: []byte(`1`)}
	case 3:
		return &DiscardEffect{x.ID}
	case 4:
		child, _ := w.task(w.ids[w.r.IntN(len(w.ids))])
		return &SaveSteps{Claim: by, Steps: []NewStep{{Name: some.Name, Kind: StepChild, Child: child.ID, Replaces: true, RetryMillis: child.CompletedMillis}}}
	}
	delete(w.saved, fmt.Sprint(x.ID, some.Name, some.First)) // a withdrawn timeout opens again
	return &SaveSteps{Claim: by, Notes: StepNotes{fmt.Sprint(w.r.IntN(30)), names, names, names, "", nil}}
}

// hiddenBytes returns the size of a task's hidden rows and undo tasks.
func (w *stepWorld) hiddenBytes(id shard.TaskID) (n int64) {
	if e := must(w.shards[id.Shard()].peekEntry(id)); e != nil {
		w.shards[id.Shard()].eachStep(e, func(s *Step) {
			if s.hidden() || s.Kind == StepUndo {
				n += s.size()
			}
		})
	}
	return n
}

// check compares a task's summary with its rows, and its finished steps with their earlier outcomes.
func (w *stepWorld) check(id shard.TaskID) {
	x, _ := w.task(id)
	list, sum := w.steps(id)
	want, awaited := StepSummary{Seq: sum.Seq, Count: uint32(len(list)), Need: sum.Need, Rewinds: sum.Rewinds, Owned: sum.Owned, Path: sum.Path}, uint32(0)
	want.Recovery = sum.Recovery
	want.StepHistory, want.Bytes = sum.StepHistory, w.hiddenBytes(id)
	for _, s := range list {
		if s.Unread && s.State == StepDone {
			want.Unread++
		}
		if err := s.Load(); err != nil {
			w.t.Fatal(err)
		}
		want.Bytes, want.FileBytes = want.Bytes+s.size(), want.FileBytes+s.FileBytes()
		key, outcome := fmt.Sprint(id, s.Name, s.First), fmt.Sprint(s.State, s.Error, string(s.Value))
		if was, ok := w.saved[key]; ok && was != outcome && s.size() > 0 {
			w.t.Fatalf("step %s changed from %.40s to %.40s", key, was, outcome)
		}
		if s.State != StepOpen {
			w.saved[key] = outcome
		} else if want.DueMillis = earlier(want.DueMillis, s.DueMillis); s.Awaited {
			awaited++
		}
	}
	if sum != want || awaited < sum.Need || sum.Need == 0 && awaited > 0 || sum.Need > 0 && (x.State != shard.StateSubmitted || x.NotBeforeMillis != sum.DueMillis) {
		w.t.Fatalf("task %s is %s until %d, with %d awaited steps and %+v; its rows give %+v", id, x.State, x.NotBeforeMillis, awaited, sum, want)
	}
}

func (w *stepWorld) run(commands int) {
	for i := range commands {
		if w.now += w.r.Int64N(100); i%40 == 0 {
			w.ids = append(w.ids, shard.NewTaskID(uint32(1+w.r.IntN(2)), w.now, w.r.Uint64()))
			w.apply(w.ids[len(w.ids)-1].Shard(), submitOf(w.ids[len(w.ids)-1], testSpec()))
		}
		if x, ok := w.task(w.ids[max(0, len(w.ids)-1-w.r.IntN(25))]); ok {
			w.apply(x.ID.Shard(), w.command(x))
			w.check(x.ID)
		}
		if len(w.mail) > 0 && w.r.IntN(5) == 0 {
			w.deliver(w.r.IntN(3) == 0)
		}
		if w.r.IntN(100) == 0 {
			w.checkpoint(uint32(1 + w.r.IntN(2)))
		}
	}
	for len(w.mail) > 0 {
		w.deliver(false)
	}
}

// Once all messages are delivered, every open child step has an unfinished child.
func (w *stepWorld) checkChildren() (finished int) {
	for _, id := range w.ids {
		w.check(id)
		list, _ := w.steps(id)
		for _, s := range list {
			if s.Kind != StepChild {
				continue
			} else if s.State != StepOpen {
				finished++
			} else if child, ok := w.task(s.Child); !ok || child.State.Terminal() {
				w.t.Fatalf("step %s of %s is open, but its child %s is %q", s.Name, id, s.Child, child.State)
			}
		}
	}
	return finished
}

// The fleet's total in each shard is the sum of its tasks.
func (w *stepWorld) checkFleetBytes() {
	var want [3]int64
	for _, id := range w.ids {
		_, sum := w.steps(id)
		want[id.Shard()] += sum.Bytes + sum.FileBytes
	}
	for shard := 1; shard <= 2; shard++ {
		checkStoredBytes(w.t, w.shards[shard])
		if got := must(w.shards[shard].StepBytes(testSpec().Fleet)); got != want[shard] || got == 0 {
			w.t.Fatalf("shard %d counts %d bytes, want %d", shard, got, want[shard])
		}
	}
}

// replay applies the log of shard 1 to a replica that checkpoints and crashes at random.
func (w *stepWorld) replay() {
	p := newReplica(w.t)
	for k := 0; k < len(w.log); k = p.disturb(w.t, w.r, k+1) {
		if o, _ := p.s.Apply(w.at[k], w.log[k], nil); o != w.got[k] {
			w.t.Fatalf("command %d, %T: %+v, want %+v", k, must(DecodeCommand(w.log[k])), o, w.got[k])
		}
		if k == len(w.log)-1 {
			break
		}
	}
	if p.s.Digest() != w.shards[1].Digest() || !maps.Equal(p.s.StoredBytes(), w.shards[1].StoredBytes()) {
		w.t.Fatal("the replicas differ")
	}
}

func TestStepsUnderRandomCommands(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		w := newStepWorld(t, seed)
		w.run(*opsFlag / 2)
		w.apply(1, &shard.Format{Version: shard.Format4})
		w.apply(2, &shard.Format{Version: shard.Format4})
		w.rewrites = true
		w.run(*opsFlag)
		if n := w.checkChildren(); n < 20 || len(w.saved) < 200 {
			t.Errorf("seed %d finished only %d children and %d steps", seed, n, len(w.saved))
		}
		w.checkFleetBytes()
		w.replay()
		w.now++
		for _, id := range w.ids {
			w.apply(id.Shard(), &Cancel{ID: id})
			w.apply(id.Shard(), &Resolve{ID: id, By: "ann", As: ResolveCompleted, Evidence: "e"})
		}
		for _, id := range w.ids {
			w.apply(id.Shard(), &EvictSettled{BeforeMillis: 1 << 60, IDs: []shard.TaskID{id}})
		}
		for shard := uint32(1); shard <= 2; shard++ {
			checkStoredBytes(t, w.shards[shard])
			w.checkpoint(shard)
			for key := range w.colds[shard].Rows {
				if bytes.IndexByte([]byte{prefixStep, prefixStepIndex, prefixStepBytes, prefixPayload}, key[0]) >= 0 {
					t.Fatalf("seed %d: row %q outlives its task", seed, key)
				}
			}
		}
	}
}
