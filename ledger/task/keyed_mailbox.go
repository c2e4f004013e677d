package task

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/shard"
)

// A message leaves the mailbox only when the open run waits for a signal of its name. A backlog is therefore never
// copied from run to run.

// messageKeyPrefix starts the idempotency key of a message's signal step. The message's ID, a space and its number follow.
const messageKeyPrefix = "\x01"

// deliverMessages finishes the signal steps of an open run for which there are messages. The caller calls resume.
func (t *Tasks) deliverMessages(i uint32, e *entry) {
	isSignal := func(o openStep) bool { return o.kind == StepSignal }
	if !e.openRun() || e.state == shard.StateRollingBack || !slices.ContainsFunc(e.steps.open, isSignal) {
		return
	}
	k := t.keyOf(e)
	unread := len(k.mailbox)
	for _, o := range slices.Clone(e.steps.open) {
		for isSignal(o) && len(k.mailbox) > 0 && e.steps.findOpen(o.seq) != nil {
			if !t.deliverTo(k, i, e, mustRead(t.stepRows.at(e, o.seq))) {
				break
			}
		}
	}
	if len(k.mailbox) < unread {
		t.publishKey(k)
	}
}

// deliverTo delivers the oldest message that an open step waits for, and reports whether it did. Like a signal, it may
// go to an earlier step of that name.
func (t *Tasks) deliverTo(k *keyHead, i uint32, e *entry, s *Step) bool {
	name := s.signalName()
	at := slices.IndexFunc(k.mailbox, func(m unreadMessage) bool { return m.name == name })
	if at < 0 || s.Unread {
		return false
	}
	m := &k.mailbox[at]
	if e.steps.run.ignoresState() {
		t.denyMessage(i, e, s)
	}
	if e.steps.run.applied {
		return false
	}
	if o := e.checkRoom(0, m.bytes); o.Code != shard.OK { // the message is left to the next run
		s.Error, s.Code = o.Detail, o.Code.String()
		t.rec = shard.Record{}
		t.finishStep(i, e, s, nil)
		return false
	}
	if m.id != e.steps.run.starter && (m.ownRun || !t.joinRun(e, t.keyedRows.findMessage(k.hash, m.id))) {
		return false
	}
	t.takeMessage(k, at, i, e)
	return true
}

// joinRun adds the people behind a message to a run that another message has started, so that they cannot approve its
// children. It returns false, and changes nothing, if the run lacks the message's gate or one of its data classes.
func (t *Tasks) joinRun(e *entry, m *keyMessage) bool {
	sent, _ := decodeRun(m.Task)
	s := mustRead(decodeSpec(e.spec))
	ofRun, ofMessage := shard.DecodeProvenance(s.Provenance), shard.DecodeProvenance(sent.Spec.Provenance)
	var terms Terms
	if e.x != nil {
		terms = e.x.Terms
	}
	classes := lists.Union(ofRun.Classes, terms.Classification)
	lacksClass := len(lists.Union(classes, lists.Union(ofMessage.Classes, sent.Terms.Classification)...)) > len(classes)
	lacksGate := len(sent.Terms.Gate) > 0 && !bytes.Equal(sent.Terms.Gate, terms.Gate)
	ofRun.Merge(&ofMessage, sent.Spec.SubmittedBy)
	if lacksClass || lacksGate || ofRun.TooLarge() {
		return false
	}
	if s.SubmittedBy != sent.Spec.SubmittedBy || !bytes.Equal(s.Provenance, sent.Spec.Provenance) {
		t.replaceProvenance(e, &s, &ofRun)
	}
	t.inheritSendersDoubt(e, &sent.Spec)
	return true
}

// takeMessage turns a message of the mailbox into a signal of a run.
func (t *Tasks) takeMessage(k *keyHead, at int, i uint32, e *entry) {
	id := k.mailbox[at].id
	k.mailbox = slices.Delete(k.mailbox, at, at+1)
	m := t.keyedRows.findMessage(k.hash, id)
	s, n := t.nextSignal(e, m.Name)
	s.By = m.By
	s.key = messageKeyPrefix + id.String() + " " + strconv.FormatUint(m.number, 10)
	t.rec = shard.Record{Actor: m.By}
	t.finishStep(i, e, s, m.Value)
	t.indexSignal(e, s, n)
	if s.Unread {
		e.steps.unread++
	}

	run := e.steps.run
	if run.read >= runReceipts {
		oldest, owned := t.keyedRows.runReceipt(e.id, run.read)
		if owned && t.keyedRows.findMessage(k.hash, KeyMessageID(oldest[rowKeySize:])) == nil {
			t.keyedRows.deleteReceipt(k, oldest)
		}
	}
	row := messageRow(prefixKeyReceipt, k.hash, id)
	t.keyedRows.put(row, keyReceipt{e.id, m.checksum()}.encode())
	t.keyedRows.put(runReceiptRow(e.id, run.read), row[:])
	run.read++
	run.owned++
}

// messageID returns the ID of the message that a signal step holds.
func (s *Step) messageID() (KeyMessageID, bool) {
	text, isMessage := strings.CutPrefix(s.key, messageKeyPrefix)
	text, _, _ = strings.Cut(text, " ")
	id, valid := ParseKeyMessageID(text)
	return id, isMessage && valid
}

// MessageNumber returns the position of a signal's message among those of its key, or 0 if the step holds no message.
// Seq cannot order messages with different names, because it follows the order of the waits.
func (s *Step) MessageNumber() uint64 {
	if !strings.HasPrefix(s.key, messageKeyPrefix) {
		return 0
	}
	_, text, _ := strings.Cut(s.key, " ")
	number, _ := strconv.ParseUint(text, 10, 64)
	return number
}

// returnUnread puts the messages back that a run was given but has not received, as when its wait lost a race.
func (t *Tasks) returnUnread(k *keyHead, e *entry) {
	if e.steps.unread == 0 {
		return
	}
	t.stepRows.each(e, func(s *Step) { t.returnMessage(k, e, s) })
	k.sortMailbox()
}

// returnableMessage returns the message that a step holds but its run has not received, or nil. s may be nil.
func (t *Tasks) returnableMessage(k *keyHead, e *entry, s *Step) (*keyMessage, error) {
	if s == nil || !s.Unread {
		return nil, nil
	}
	id, isMessage := s.messageID()
	if !isMessage {
		return nil, nil
	}
	receipt, err := t.keyedRows.receipt(messageRow(prefixKeyReceipt, k.hash, id))
	if receipt == nil || receipt.owner != e.id {
		return nil, err
	}
	return t.keyedRows.message(k.hash, id)
}

// returnMessage moves a step's message to the end of the mailbox, if it is returnable.
func (t *Tasks) returnMessage(k *keyHead, e *entry, s *Step) {
	m := mustRead(t.returnableMessage(k, e, s))
	if m == nil {
		return
	}
	t.deleteStep(e, s)
	e.steps.unread--
	e.steps.run.owned--
	t.keyedRows.put(messageRow(prefixKeyReceipt, k.hash, m.MessageID()), keyReceipt{sum: m.checksum()}.encode())
	back := m.unread()
	back.started = true
	k.mailbox = append(k.mailbox, back)
}

func (k *keyHead) sortMailbox() {
	slices.SortStableFunc(k.mailbox, func(a, b unreadMessage) int { return cmp.Compare(a.number, b.number) })
}

// settleMessages deletes the rows of the messages that a run keeps. Its steps have their values.
func (t *Tasks) settleMessages(e *entry) {
	for run := e.steps.run; run.settled < run.read; run.settled++ {
		if row, owned := t.keyedRows.runReceipt(e.id, run.settled); owned {
			row[0] = prefixKeyMessage
			t.keyedRows.put(row, nil)
		}
	}
}

// evictReceipts frees the idempotency keys of a run's messages.
func (t *Tasks) evictReceipts(run shard.TaskID) {
	var k *keyHead
	t.keyedRows.eachReceipt(run, func(place uint64, row payloadKey, owned bool) {
		t.keyedRows.put(runReceiptRow(run, place), nil)
		if !owned {
			return
		}
		if k == nil {
			k = mustRead(t.keyedRows.head(KeyHash(row[1:])))
		}
		t.keyedRows.deleteReceipt(k, row)
	})
	if k != nil {
		t.saveKey(k)
	}
}

// eraseReceipts removes the checksums of a run's messages, which can confirm a guess, and has their rows purged.
func (t *Tasks) eraseReceipts(run shard.TaskID) {
	t.keyedRows.eachReceipt(run, func(place uint64, row payloadKey, owned bool) {
		if place == 0 {
			t.keyedRows.purge(KeyHash(row[1:]))
		}
		if owned {
			t.keyedRows.put(row, keyReceipt{owner: run}.encode())
		}
	})
}
