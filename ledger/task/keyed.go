package task

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A conversation must handle its messages one run at a time, and no message may fall between a run that ends and the
// next one. A key therefore has a state and a mailbox in the same shard as its runs, which are ordinary tasks.
// Invariants, since format 5:
//
//   - A key has at most one open run. It has one whenever it has an unread message or a queued run.
//   - The input of the open run is the state. Only that run changes the state, and it completes into it once.
//   - A message is either in the mailbox or a signal step of one run. Every run that has ended owns a message.
//   - The head exists while a state or a receipt does. That keeps the key in this shard when the cluster grows.
//   - A keyHead is a copy. Save it before [Tasks.move], which may read the row.
//
// keyed_run.go starts and ends runs, keyed_mailbox.go passes messages to them, keyed_cancel.go cancels unread
// messages, keyed_retry.go retries runs, and keyed_rows.go has the encodings.

// decodeRun returns the task in a KeySend, or nil. declared is false for a Submit.
func decodeRun(task []byte) (run *Declare, declared bool) {
	c, _ := DecodeCommand(task)
	if plain, ok := c.(*Submit); ok {
		return &Declare{ID: plain.ID, Spec: plain.Spec}, false
	}
	run, declared = c.(*Declare)
	return run, declared
}

// validateSend runs the checks that do not depend on the key. They ensure that the message can start a run at any time.
func (t *Tasks) validateSend(c *KeySend, run *Declare) shard.Outcome {
	switch {
	case min(len(c.Key), len(c.Name), len(c.Value), len(c.IdempotencyKey)) == 0:
		return invalid("a message needs a key, a name, a value and an idempotency key")
	case max(len(c.Key), len(c.Name), len(c.By)) > wire.MaxNameBytes, len(c.IdempotencyKey) > wire.MaxKeyBytes:
		return invalid("a key or a name is too long")
	case c.StateTTLMillis < 0 || c.StateTTLMillis > maxDelayMillis:
		return invalid("the state's lifetime must be between 0 and ten years")
	case len(c.Value) > MaxStepValueBytes:
		return shard.Outcome{Code: shard.StepTooLarge, Detail: fmt.Sprintf("the value has %d bytes; the limit is %d", len(c.Value), MaxStepValueBytes)}
	case run == nil || run.Spec.Fleet != c.Fleet || run.Spec.Action+":"+run.Spec.Target != c.Capability:
		return invalid("the run is missing, or has another fleet or capability than its key")
	case run.Spec.Key != "", len(run.Spec.After) > 0, run.Spec.Guarantee == shard.ExactlyOnce, run.Terms.Self:
		return invalid("a keyed run cannot have an idempotency key or dependencies, or be an effect; use a child task for those")
	}
	var v specView
	v.read(new(wire.NewReader(run.Spec.Append(nil))))
	if o := t.validateSpec(t.inShard(run.ID), &v); o.Code != shard.OK {
		return o
	}
	return t.validateTerms(run, &v)
}

// keyMoved reports whether another shard must decide about a key.
func (t *Tasks) keyMoved(k *keyHead) bool {
	return !k.exists && t.generations.NextOwner(t.shard, &k.hash) != t.shard
}

func (t *Tasks) keySend(c *KeySend) shard.Outcome {
	run, _ := decodeRun(c.Task)
	if o := t.validateSend(c, run); o.Code != shard.OK {
		return o
	}
	k := mustRead(t.keyedRows.head(c.Hash()))
	if t.keyMoved(k) {
		return shard.Outcome{Code: shard.Moved}
	}
	id := c.MessageID()
	receiptRow := messageRow(prefixKeyReceipt, k.hash, id)
	var earlier *keyReceipt
	if k.receipts > 0 {
		earlier = mustRead(t.keyedRows.receipt(receiptRow))
	}
	customer := run.Spec.Customer()
	switch {
	case t.refusesMessage(k, earlier, customer):
		return foreignKey
	case earlier != nil && earlier.sum != 0 && earlier.sum != c.checksum():
		return shard.Outcome{Code: shard.KeyReused, ID: cmp.Or(earlier.owner, k.open), Detail: id.String()}
	case earlier != nil:
		return shard.Outcome{ID: cmp.Or(earlier.owner, k.open), Replayed: true, Detail: id.String()}
	case run.Spec.DeadlineMillis > 0 && run.Spec.DeadlineMillis <= t.now:
		return invalid("the deadline has passed")
	case len(k.mailbox) >= MaxKeyMessages || k.mailboxBytes()+c.bytes() > MaxKeyMailboxBytes:
		return shard.Outcome{Code: shard.MailboxFull, ID: k.open, Detail: fmt.Sprintf("the key has %d unread messages of %d bytes; the limits are %d and %d",
			len(k.mailbox), k.mailboxBytes(), MaxKeyMessages, MaxKeyMailboxBytes)}
	}
	t.useKey(k, c.KeyRef, customer)
	k.ttl = c.StateTTLMillis
	k.sent++
	k.receipts++
	m := keyMessage{*c, k.sent, t.now, t.journal.Rules >= shard.Format9}
	m.OwnRun = c.OwnRun || run.Terms.Approvers > 0
	k.mailbox = append(k.mailbox, m.unread())
	t.keyedRows.put(messageRow(prefixKeyMessage, k.hash, id), m.encode())
	t.keyedRows.put(receiptRow, keyReceipt{sum: c.checksum()}.encode())
	t.recordSend(k, id, c.By, run.Spec.Provenance)
	if k.open.IsZero() {
		t.startNextRun(k)
	} else {
		t.publishKey(k)
		i, e := t.find(k.open)
		t.applyTimers(i, e)
		was := e.suspended()
		t.deliverMessages(i, e)
		t.resume(i, e, was)
	}
	return shard.Outcome{ID: k.open, Detail: id.String()}
}

// recordKey writes an audit record. It omits the key, which often names a person and must be erasable.
func (t *Tasks) recordKey(k *keyHead, r shard.Record) {
	r.Index, r.TimeMillis = t.index, t.now
	r.Fleet, r.Capability = k.Fleet, k.Capability
	t.journal.Write(&r)
}

// useKey prepares a key for a run of a customer, which may be empty. The lifetime of its state counts only while it is idle.
func (t *Tasks) useKey(k *keyHead, ref KeyRef, customer string) {
	customer = cmp.Or(k.currentCustomer(t.now), customer)
	if k.expired(t.now) {
		t.expireKey(k)
	}
	t.keyedRows.setExpiry(k, 0)
	k.KeyRef = ref
	k.customer = customer
}

func (t *Tasks) expireKey(k *keyHead) {
	t.keyedRows.clear(k)
	t.recordKey(k, shard.Record{Verb: shard.VerbKeyDelete, Detail: "the lifetime of its state has ended"})
}

func (t *Tasks) keyDelete(c *KeyDelete, reason string) shard.Outcome {
	if c.Key == "" || len(c.By) > wire.MaxNameBytes {
		return invalid("the key is missing, or the caller name is too long")
	}
	k := mustRead(t.keyedRows.head(c.Hash()))
	if k.busy() {
		return shard.Outcome{Code: shard.BadState, ID: k.open, Detail: "the key has an open run"}
	}
	if c.Erase { // also in a former owner, whose files may have an earlier state
		t.keyedRows.purge(k.hash)
	}
	switch {
	case t.keyMoved(k):
		return shard.Outcome{Code: shard.Moved}
	case k.Key == "" && k.stateBytes == 0:
		return shard.Outcome{Replayed: true}
	case c.AsOf != 0 && k.revision > c.AsOf:
		return shard.Outcome{Code: shard.BadState, ID: k.last, Detail: "the key has been used since the request"}
	}
	record := shard.Record{Verb: shard.VerbKeyDelete, Actor: c.By, Detail: "its last run was " + k.last.String()}
	if reason != "" {
		record.Detail = t.recordText(record.Detail + "; " + reason)
	}
	t.keyedRows.clear(k)
	t.publishKey(k)
	t.recordKey(k, record)
	return shard.Outcome{}
}

func (k *keyHead) busy() bool { return !k.open.IsZero() || len(k.mailbox)+len(k.queued) > 0 }

func (t *Tasks) keysDue(c *KeysDue) shard.Outcome {
	if len(c.Keys) > keyPageRows {
		return invalid(fmt.Sprintf("%d keys exceed the limit of %d", len(c.Keys), keyPageRows))
	}
	changed := false
	for _, hash := range c.Keys {
		if repaired := keyDueRow(0, hash); mustRead(t.store.get(repaired)) != nil {
			t.keyedRows.put(repaired, nil)
			changed = true
		}
		switch k := mustRead(t.keyedRows.head(hash)); {
		case k.busy() && k.open.IsZero():
			t.startNextRun(k)
		case k.expired(t.now):
			t.expireKey(k)
			t.publishKey(k)
			changed = true
		}
	}
	return shard.Outcome{Replayed: !changed}
}
