package task

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func newKeyWorldFormat6(t *testing.T, seed uint64) *keyWorld {
	w := newKeyWorld(t, seed)
	w.do(&shard.Format{Version: shard.Format6})
	return w
}

func (w *keyWorld) findMessages(s Search, byMillis int64) (all []FoundMessage) {
	for after := (KeyHash{}); ; {
		found, next, err := w.shards[1].FindMessages(&s, byMillis, after)
		all = append(all, must(found, err)...)
		if next == (KeyHash{}) {
			return all
		}
		after = next
	}
}

func (w *keyWorld) cancelOf(value string) *KeyCancel {
	return &KeyCancel{Key: w.ref.Hash(), Message: w.message(value).MessageID()}
}

func TestCancelledMessagesCanBeRetried(t *testing.T) {
	for seed := range uint64(4 * *seedsFlag) {
		w := newKeyWorldFormat6(t, seed)
		sent, cancelled := w.run(true)
		messages, runs, err := w.shards[1].KeyWork(w.ref)
		for _, id := range must(messages, err) {
			c := &KeyCancel{Key: w.ref.Hash(), Message: id}
			o := w.do(c)
			w.equal("state of a message's run", o.State, shard.StateCancelled)
			w.equal("a duplicate changes nothing", w.do(c).Replayed, true)
			cancelled = append(cancelled, o.ID)
		}
		for _, id := range runs {
			cancelled = append(cancelled, w.do(&Cancel{ID: id}).ID)
		}
		w.equal(fmt.Sprint("key is idle with seed ", seed), w.key().Open.IsZero(), true)
		w.equal("a repeated send", w.do(w.message(sent[len(sent)-1])).Replayed, true)
		w.checkpoint(1)
		for _, id := range cancelled {
			w.do(&Retry{ID: id})
		}
		w.equal(fmt.Sprint("messages of seed ", seed), slices.Sorted(slices.Values(w.drain())), sent)
		w.replay()
		w.do(&KeyDeleteForReason{KeyDelete{KeyRef: w.ref}, "request 7"})
		w.checkNothingLeft()
	}
}

func TestKeyCancelFollowsAMessageIntoItsRun(t *testing.T) {
	w := newKeyWorldFormat6(t, 1)
	w.send("1", "2", "3")
	cutoff := w.now
	w.send("4")
	w.equal("messages behind the open run", len(w.findMessages(Search{}, cutoff)), 2)
	w.complete("1")
	found := w.findMessages(Search{}, cutoff)
	second := w.key().Open
	w.equal("run of the oldest message", found[1].Run, second)
	w.do(w.cancelOf("3"))
	w.equal("cancelled run", w.do(w.cancelOf("2")).ID, second)
	w.equal("later message", w.read(1), "4")
	w.do(&Retry{ID: second})
	w.complete("4")
	w.equal("a late duplicate spares the retry", w.do(w.cancelOf("2")).Replayed, true)
	w.equal("remaining messages", len(w.findMessages(Search{}, cutoff)), 0)
}

func TestKeyCancelTakesAMessageThatItsRunWouldReturn(t *testing.T) {
	w := newKeyWorldFormat6(t, 1)
	run := w.send("1", "2")
	w.read(1)
	w.read(2)
	w.do(&SaveSteps{Claim: w.claim(), Notes: StepNotes{Withdrawn: []string{"m#2"}}})
	w.equal("messages if the run may go on", len(w.findMessages(Search{States: []shard.State{shard.StateReady}}, w.now)), 0)
	w.equal("messages", len(w.findMessages(Search{}, w.now)), 1)
	w.equal("its own run", w.do(w.cancelOf("2")).ID != run, true)
	w.do(&Cancel{ID: run})
	w.equal("key is idle", w.key().Open.IsZero(), true)
	w.replay()
	w.checkNothingLeft()
}

func TestSearchSeesAMessageAsAWaitingRun(t *testing.T) {
	w := newKeyWorldFormat6(t, 1)
	const keys = MaxKeyMessages
	for n := range keys {
		w.ref.Key = fmt.Sprint(n)
		w.send("1", "2")
	}
	spec := testSpec()
	for _, s := range []Search{{}, {Fleet: spec.Fleet}, {Action: spec.Action}, {Name: spec.Target}, {States: []shard.State{shard.StateReady}}} {
		w.equal(fmt.Sprintf("messages of %+v", s), len(w.findMessages(s, math.MaxInt64)), keys)
	}
	for _, s := range []Search{{Fleet: "other"}, {Hidden: []string{spec.Fleet}}, {Action: "other"}, {Target: "other"}, {Session: "other"}, {Name: "other"},
		{States: []shard.State{shard.StateAwaitingApproval}}, {Created: TimeRange{FromMillis: w.now + 1}}, {Parent: w.key().Open}} {
		w.equal(fmt.Sprintf("messages of %+v", s), len(w.findMessages(s, math.MaxInt64)), 0)
	}
	for _, s := range []Search{{Agent: "w"}, {IDSuffix: "abcdef"}, {Retrying: true}, {States: []shard.State{shard.StateRunning}}} {
		w.equal(fmt.Sprintf("%+v selects messages", s), s.SelectsMessages(), false)
	}
}
