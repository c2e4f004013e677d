package task

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Cancelling a run starts the next one, so a key stops only if its unread messages are cancelled too. A cancelled
// message becomes the run that it would have started, already cancelled. Its sender therefore gets a reply, its ID
// still deduplicates, and a retry, an erasure and retention treat it like any other run.
//
// A run that has read nothing owns the oldest message when it ends. That message is cancelled with the run.

// KeyCancel cancels an unread message. If the message has started the open run, it cancels that run instead. The
// outcome is Replayed if another run has read the message, so the command is safe to repeat.
//
//codec:text Reason
type KeyCancel struct {
	Key        KeyHash
	Message    KeyMessageID
	By, Reason string
}

// KeyDeleteForReason is a [KeyDelete] whose audit record cites a reason.
//
//codec:text Reason
type KeyDeleteForReason struct {
	Delete KeyDelete
	Reason string
}

func (t *Tasks) keyCancel(c *KeyCancel) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return invalid("the reason or the caller name is too long")
	}
	k := mustRead(t.keyedRows.head(c.Key))
	var open *entry
	var i uint32
	if !k.open.IsZero() {
		i, open = t.find(k.open)
	}
	unread := mustRead(t.cancellableMessages(k, open))
	at := slices.IndexFunc(unread, func(m cancellable) bool { return m.id == c.Message })
	switch {
	case at < 0 && open.startedBy(c.Message):
		return t.cancel(&Cancel{ID: k.open, By: c.By, Reason: c.Reason}, nil)
	case at < 0:
		return shard.Outcome{Replayed: true}
	case unread[at].step != nil:
		t.touch(i, open)
		t.returnMessage(k, open, unread[at].step)
	}
	at = slices.IndexFunc(k.mailbox, func(m unreadMessage) bool { return m.id == c.Message })
	return t.cancelMessage(k, at, c)
}

// startedBy reports whether a message has started a run, which may be nil, and no retry has restarted it.
func (e *entry) startedBy(id KeyMessageID) bool {
	return e != nil && e.steps.run.starter == id && e.recovery().RetriedMillis == 0
}

// cancelMessage moves a message from the mailbox into a new, cancelled run. A retry gives that run the state.
func (t *Tasks) cancelMessage(k *keyHead, at int, c *KeyCancel) shard.Outcome {
	m := t.keyedRows.findMessage(k.hash, c.Message)
	i, e := t.newRun(k, m, t.runID(m, &k.mailbox[at]), nil)
	t.move(i, e, shard.StateSubmitted, false)
	e.steps.run.open = false
	o := t.cancel(&Cancel{ID: e.id, By: c.By, Reason: c.Reason}, nil)
	t.takeMessage(k, at, i, e)
	t.settleMessages(e)
	t.publishKey(k)
	return o
}

// cancellable is a message that would start or join a later run.
type cancellable struct {
	id     KeyMessageID
	number uint64
	step   *Step // set if the open run was given the message, and will return it
}

// cancellableMessages returns a key's unread messages, oldest first, except one that the open run will own.
func (t *Tasks) cancellableMessages(k *keyHead, open *entry) (list []cancellable, _ error) {
	if open != nil && open.steps.unread > 0 {
		for seq := open.steps.past().base; seq < open.steps.seq; seq++ {
			s, err := t.stepRows.at(open, seq+1)
			if err != nil {
				return nil, err
			}
			m, err := t.returnableMessage(k, open, s)
			if err != nil {
				return nil, err
			}
			if m != nil {
				list = append(list, cancellable{m.MessageID(), m.number, s})
			}
		}
	}
	hasReadNothing := open != nil && open.steps.run.owned == uint64(len(list))
	for _, m := range k.mailbox {
		list = append(list, cancellable{id: m.id, number: m.number})
	}
	slices.SortFunc(list, func(a, b cancellable) int { return cmp.Compare(a.number, b.number) })
	if hasReadNothing && len(list) > 0 {
		return list[1:], nil
	}
	return list, nil
}

// peekOpenRun returns a key's open run for a reader, or nil.
func (t *Tasks) peekOpenRun(k *keyHead) (*entry, error) {
	if k.open.IsZero() {
		return nil, nil
	}
	return t.peekEntry(k.open)
}

// KeyWork returns the messages and then the runs that must be cancelled, in this order, for a key to become idle.
func (t *Tasks) KeyWork(ref KeyRef) (messages []KeyMessageID, runs []shard.TaskID, _ error) {
	k, err := t.keyedRows.head(ref.Hash())
	if err != nil {
		return nil, nil, wrapCold(t.shard, err)
	}
	open, err := t.peekOpenRun(k)
	if err != nil {
		return nil, nil, wrapCold(t.shard, err)
	}
	unread, err := t.cancellableMessages(k, open)
	for _, m := range slices.Backward(unread) {
		messages = append(messages, m.id)
	}
	runs = k.queued
	if open != nil {
		runs = append(runs, k.open)
	}
	return messages, runs, wrapCold(t.shard, err)
}
