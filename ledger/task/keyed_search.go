package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// A search sees an unread message as the run that it would start: a task that was created when the message was sent,
// and waits for its turn. It has no ID, agent or error yet.

// FoundMessage is a result of [Tasks.FindMessages].
type FoundMessage struct {
	Key     KeyHash
	Message KeyMessageID
	Run     shard.TaskID // set if the message has started the open run since the search's cutoff
}

// SelectsMessages reports whether an unread message can match the search.
func (s *Search) SelectsMessages() bool {
	needsIdentity := s.IDSuffix != "" || s.Key != "" || s.Agent != ""
	needsFailure := s.DeadLetters || s.RollbackFailed || s.Retrying
	waits := slices.ContainsFunc([]shard.State{shard.StateSubmitted, shard.StateReady, shard.StateAwaitingApproval}, s.selectsState)
	return waits && !needsIdentity && !needsFailure
}

func (s *Search) selectsMessage(k *keyHead, m *keyMessage) bool {
	run, _ := decodeRun(m.Task)
	k.giveCustomer(&run.Spec)
	waits := s.selectsState(shard.StateSubmitted) || s.selectsState(shard.StateReady)
	if run.Terms.Approvers > 0 {
		waits = s.selectsState(shard.StateAwaitingApproval)
	}
	return waits && s.selectsSpec(&run.Spec, m.millis)
}

// selectsSpec checks the conditions that depend only on how and when a task was submitted.
func (s *Search) selectsSpec(spec *Spec, createdMillis int64) bool {
	switch {
	case !s.SelectsFleet(spec.Fleet), !s.Created.has(createdMillis):
	case s.Action != "" && !ActionCovers(s.Action, spec.Action):
	case s.Target != "" && s.Target != spec.Target:
	case s.Session != "" && s.Session != spec.Session:
	case !s.Parent.IsZero() && s.Parent != spec.Parent, s.NoParent && !spec.Parent.IsZero():
	case s.Customer != "" && s.Customer != spec.Customer():
	case s.Name != "" && s.Name != spec.Session && !(&matcher{Search: s}).namesCapability(spec.Action, spec.Target):
	case s.Text != nil && !s.Text(nil, []byte(spec.Description)):
	default:
		return true
	}
	return false
}

// FindMessages returns a page of the messages that match a search, and were unread at byMillis and still are or have
// started the open run. A key's messages are on one page, newest first. next is the value of after for the next page,
// or zero at the end. A page before the end may be empty.
//
// It walks the keys and not the open runs, because a busy key could move from a later page of runs to an earlier one.
func (t *Tasks) FindMessages(s *Search, byMillis int64, after KeyHash) (found []FoundMessage, next KeyHash, _ error) {
	rows, more, err := t.store.between(keyedRow(prefixKeyHead, after), payloadKey{prefixKeyHead + 1})
	examined := 0
	for _, row := range rows {
		if examined >= MaxKeyMessages {
			return found, next, nil
		}
		next = KeyHash(row.key[1:])
		k, err := decodeKeyHead(next, row.stored)
		if err != nil {
			return nil, next, wrapCold(t.shard, err)
		}
		if !k.busy() || !s.SelectsFleet(k.Fleet) {
			continue
		}
		examined += 1 + len(k.mailbox)
		if found, err = t.appendMessages(found, k, s, byMillis); err != nil {
			return nil, next, wrapCold(t.shard, err)
		}
	}
	if !more {
		next = KeyHash{}
	}
	return found, next, wrapCold(t.shard, err)
}

func (t *Tasks) appendMessages(found []FoundMessage, k *keyHead, s *Search, byMillis int64) ([]FoundMessage, error) {
	open, err := t.peekOpenRun(k)
	if err != nil {
		return nil, err
	}
	unread, err := t.cancellableMessages(k, open)
	if err != nil {
		return nil, err
	}
	var candidates []FoundMessage
	if open != nil && open.created > byMillis && open.startedBy(open.steps.run.starter) {
		unread = slices.DeleteFunc(unread, func(m cancellable) bool { return m.id == open.steps.run.starter })
		candidates = append(candidates, FoundMessage{k.hash, open.steps.run.starter, open.id})
	}
	for _, m := range unread {
		if m.step == nil || s.selectsAnyStateOf(open, byMillis) { // a run that goes on may still read its message
			candidates = append(candidates, FoundMessage{Key: k.hash, Message: m.id})
		}
	}
	for _, candidate := range slices.Backward(candidates) {
		m, err := t.keyedRows.message(k.hash, candidate.Message)
		if err != nil {
			return nil, err
		}
		if m != nil && m.millis <= byMillis && s.selectsMessage(k, m) {
			found = append(found, candidate)
		}
	}
	return found, nil
}

// selectsAnyStateOf reports whether a search selects an open run in whatever state the shard's leader sees it.
func (s *Search) selectsAnyStateOf(e *entry, byMillis int64) bool {
	spec, err := decodeSpec(e.spec)
	retriedSince := e.recovery().RetriedMillis > byMillis
	return err == nil && len(s.States) == 0 && !retriedSince && s.selectsSpec(&spec, e.created)
}
