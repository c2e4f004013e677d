package task

import (
	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/shard"
)

// A state carries data from one run to the next, whoever sends the next message. A run therefore takes on the
// data classes of the runs that wrote its state, by the rule in classes.go.

// saveState makes a run's result or next input the state of its key.
func (t *Tasks) saveState(k *keyHead, e *entry, state []byte) {
	t.keyedRows.setState(k, state)
	if k.stateBytes == 0 {
		return
	}
	classes := e.dataClasses()
	k.classes = lists.Union(classes.Inherited, classes.Own)
	k.salt = e.saltFor()
	k.classes = k.classes[:min(len(k.classes), shard.MaxRequesters)]
}

// KeyClasses returns the sensitive data classes that a new message may meet in its run: those of the key's state, of
// its open and retried runs, and of its unread messages.
func (t *Tasks) KeyClasses(ref KeyRef, nowMillis int64) ([]string, error) {
	k, err := t.keyedRows.head(ref.Hash())
	if err != nil || k.expired(nowMillis) {
		return nil, wrapCold(t.shard, err)
	}
	classes := k.classes
	for i := range k.mailbox {
		classes = lists.Union(classes, k.mailbox[i].classes...)
	}
	for _, id := range append(k.queued, k.open) {
		run, _, err := t.Peek(id)
		if err != nil {
			return nil, err
		}
		classes = lists.Union(classes, run.Spec.InheritedClasses()...)
		if run.Txn != nil {
			classes = lists.Union(classes, run.Txn.Terms.Classification)
		}
	}
	return keepSensitive(classes), nil
}

func (m *keyMessage) sensitiveClasses() []string {
	run, declared := decodeRun(m.Task)
	if !declared {
		return nil
	}
	return keepSensitive(lists.Union(run.Spec.InheritedClasses(), run.Terms.Classification))
}
