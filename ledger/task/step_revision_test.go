package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

type revisionWorld struct{ outageWorld }

func newRevisionWorld(t *testing.T) revisionWorld {
	w := revisionWorld{newOutageWorld(t, 1)}
	w.apply(1, &shard.Format{Version: shard.Format9})
	w.apply(2, &shard.Format{Version: shard.Format9})
	return w
}

// offer checks the revision that a run has after a holder has offered one.
func (w revisionWorld) offer(id shard.TaskID, offered, want uint32) {
	w.t.Helper()
	o := w.apply(id.Shard(), &SetRevision{Claim: w.claim(id), Revision: offered})
	if got := w.get(id).Steps.Revision; o.Code != shard.OK || o.Detail != fmt.Sprint(want) || got != want {
		w.t.Fatalf("after an offer of revision %d: the run has %d, want %d; outcome %+v", offered, got, want, o)
	}
}

func (w revisionWorld) sendSignal(id shard.TaskID, key string) {
	w.do(id, &Signal{ID: id, Name: "go", Key: key, Value: []byte("1")})
}

func TestOnlyARunThatHasNotBegunTakesARevision(t *testing.T) {
	published := NewStep{Name: "!publish:a", Kind: StepValue, Value: []byte(`{"a":1}`), Publish: true}
	for name, test := range map[string]struct {
		before func(revisionWorld, shard.TaskID)
		want   uint32
	}{
		"nothing":         {func(revisionWorld, shard.TaskID) {}, 2},
		"failed attempt":  {func(w revisionWorld, id shard.TaskID) { w.fail(id, false) }, 2},
		"early signals":   {func(w revisionWorld, id shard.TaskID) { w.sendSignal(id, "a"); w.sendSignal(id, "b") }, 2},
		"step":            {func(w revisionWorld, id shard.TaskID) { w.save(id, stepValueNamed("a")) }, 0},
		"published value": {func(w revisionWorld, id shard.TaskID) { w.save(id, published) }, 0},
		"other revision":  {func(w revisionWorld, id shard.TaskID) { w.offer(id, 1, 1) }, 1},
		"recorded request": {func(w revisionWorld, id shard.TaskID) {
			w.do(id, &RecordRequests{Claim: w.claim(id), Requests: []string{"a=1"}})
		}, 0},
		"read signal": {func(w revisionWorld, id shard.TaskID) {
			w.sendSignal(id, "a")
			w.save(id, NewStep{Name: "go#1", Kind: StepSignal})
		}, 0},
		"continuation under code without a revision": {func(w revisionWorld, id shard.TaskID) {
			w.offer(id, 1, 1)
			w.do(id, &Continue{Claim: w.claim(id), Input: []byte("1")})
			w.save(id, stepValueNamed("a"))
		}, 0},
		"continuation with a signal and values": {func(w revisionWorld, id shard.TaskID) {
			w.offer(id, 1, 1)
			w.save(id, published)
			w.sendSignal(id, "a")
			w.do(id, &Continue{Claim: w.claim(id), Input: []byte("1")})
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRevisionWorld(t)
			id := w.submit(DefaultRetryPolicy())
			test.before(w, id)
			w.offer(id, 2, test.want)
			w.offer(id, 3, test.want)
		})
	}
}

func TestRevisionSurvivesARestartARetryAndAFork(t *testing.T) {
	for _, revision := range []uint32{0, 1, MaxRevision} {
		w := newRevisionWorld(t)
		id := w.submit(DefaultRetryPolicy())
		if revision > 0 {
			w.offer(id, revision, revision)
		}
		w.save(id, stepValueNamed("charge"))
		w.do(id, &Fail{ID: id, Agent: "w", Epoch: w.claim(id).Epoch, Error: "broken"})
		sharingWorld{outageWorld: w.outageWorld}.restart(1)

		fork := w.newTask(1, DefaultRetryPolicy())
		w.do(id, &Fork{Source: id, Step: "charge", Task: fork.Append(nil)})
		w.do(id, &RetryFrom{Retry: Retry{ID: id}, Step: "charge"})
		for _, run := range []shard.TaskID{id, fork.ID} {
			if n := w.get(run).Steps.Count; n != 0 {
				t.Errorf("revision %d: %d steps are left, want none", revision, n)
			}
			w.offer(run, 2, revision)
		}
	}
}

func TestRefusedRevisionChangesNothing(t *testing.T) {
	held := revisionWorld{newOutageWorld(t, 1)}
	held.apply(1, &shard.Format{Version: shard.Format8})
	for _, test := range []struct {
		name     string
		w        revisionWorld
		revision uint32
	}{{"format 8", held, 1}, {"zero", newRevisionWorld(t), 0}, {"above the limit", newRevisionWorld(t), MaxRevision + 1}} {
		id := test.w.submit(DefaultRetryPolicy())
		o := test.w.apply(1, &SetRevision{Claim: test.w.claim(id), Revision: test.revision})
		if steps := test.w.get(id).Steps; o.Code == shard.OK || steps.Seq != 0 || steps.Revision != 0 {
			t.Errorf("%s: got %+v and revision %d, want a rejection", test.name, o, steps.Revision)
		}
	}
}

func TestRestartedKeyedRunKeepsItsRevision(t *testing.T) {
	w := newKeyWorldFormat6(t, 1)
	w.do(&shard.Format{Version: shard.Format9})
	w.send("1", "2")
	c := w.claim()
	w.do(&SetRevision{Claim: c, Revision: 1})
	w.read(1)
	w.do(&Fail{ID: c.ID, Agent: c.Agent, Epoch: w.claim().Epoch, Error: "down"})
	w.equal("revision of the next run", w.do(&SetRevision{Claim: w.claim(), Revision: 2}).Detail, "2")
	w.read(1)
	w.complete("8")
	w.do(&Retry{ID: c.ID})
	w.equal("input of the restarted run", string(w.open().Spec.Input), "8")
	w.equal("its revision", w.do(&SetRevision{Claim: w.claim(), Revision: 2}).Detail, "1")
}
