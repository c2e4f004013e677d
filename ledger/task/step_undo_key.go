package task

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// A history that is repeated after a restore must give an undo task the same key, so that its verifier or its target
// recognizes it. The callers of a shared child can then end in another order. The last one therefore borrows the key
// that the creator of the first claimed child would have used. Undos of different work never get the same key, because:
//
//   - Both undo steps cover the same children, each of which grants one claim.
//   - The creator's rollback has begun, so its retry uses new keys.

// borrowedKey is the key for the task of one undo step.
type borrowedKey struct {
	seq uint32
	key string
}

// undoKey returns the idempotency key for the task of an undo step.
func (e *entry) undoKey(undo *Step) string {
	r := e.recovery()
	if r.sharing.borrowed.seq == undo.Seq {
		return r.sharing.borrowed.key
	}
	place := sha256.Sum256(fmt.Appendf(nil, "%d %s", r.Rollbacks, undo.Name))
	return fmt.Sprintf("undo-%s-%x", e.id, place[:8])
}

// coverageOf identifies the work that an undo step covers, in the same way in every workflow. own and steps are as in
// undoCall. Maps and functions can be nested around the same children, so their names count too.
func coverageOf(undo, own *Step, steps []*Step) (sum uint64) {
	add := func(part []byte) {
		digest := sha256.Sum256(part)
		sum += binary.BigEndian.Uint64(digest[:])
	}
	if own == nil || own.Kind != StepChild {
		add([]byte(undo.Name))
	}
	for _, s := range steps {
		if s.Kind == StepChild && !s.didNotHappen() && !s.Child.IsZero() {
			add(s.Child[:])
		}
	}
	return sum
}

// redirectForKey sends a claim that the child e has granted to its creator, unless that is the claimant.
func (e *entry) redirectForKey(c *UndoClaim) {
	won := c.Stage == claimGranted && e.recovery().sharing.undoer == c.Caller
	creator := e.creator()
	createdByAnother := !creator.IsZero() && creator != c.Caller
	if won && c.Covers != 0 && createdByAnother {
		c.Stage = claimLendKey
		c.At = creator
	}
}

// lendKey passes a granted claim on to its workflow, with the key of the creator's undo if there is one.
func (t *Tasks) lendKey(c *UndoClaim) {
	next := *c
	next.Stage = claimGranted
	if _, e := t.find(c.At); e != nil && e.recovery().UndoCause != 0 {
		_, rest, _ := strings.Cut(t.undoKeysOfChild(e, c.Child), coverageLabel(c.Covers))
		next.Key, _, _ = strings.Cut(rest, " ")
	}
	t.sendClaim(&next)
}

// indexUndoKey is the kind of index entry that maps a completed child to a rollback's number and its undo keys.
const indexUndoKey = 'u'

func undoKeyRow(e *entry, child shard.TaskID) payloadKey {
	return indexKey(e.id, indexUndoKey, string(child[:]))
}

func coverageLabel(coverage uint64) string { return fmt.Sprintf(" %x=", coverage) }

// undoKeysOfChild returns the coverageLabel and key of each undo that covers a child. Finding them reads all steps, and
// a duplicate asks for each child, so the first request of a rollback stores every result.
func (t *Tasks) undoKeysOfChild(e *entry, child shard.TaskID) string {
	round := fmt.Sprint(e.recovery().Rollbacks, " ")
	row := mustRead(t.store.get(undoKeyRow(e, child)))
	if keys, current := strings.CutPrefix(string(row), round); current {
		return keys
	}
	steps := mustRead(t.stepRows.all(e))
	slices.SortStableFunc(steps, compareOrder)
	b := bindUndos(steps, false)
	keys := map[shard.TaskID]string{}
	for _, s := range steps {
		call := b.target[s]
		if call == nil {
			continue
		}
		labelled := coverageLabel(coverageOf(s, call.own, call.steps)) + e.undoKey(s)
		for _, covered := range call.steps {
			if !covered.Child.IsZero() {
				keys[covered.Child] = labelled + keys[covered.Child] // a rollback runs the newest undo of a renamed call
			}
		}
	}
	for _, s := range steps {
		if s.Kind == StepChild && s.State == StepDone {
			t.store.put(undoKeyRow(e, s.Child), []byte(round+keys[s.Child]))
		}
	}
	return keys[child]
}

// forgetChild deletes the index entries that a task has for a child.
func (t *Tasks) forgetChild(e *entry, child shard.TaskID) {
	t.forgetGivenUp(e, child)
	if r := e.recovery(); r.UndoCause == 0 && r.Rollbacks == 0 {
		return
	}
	if row := undoKeyRow(e, child); mustRead(t.store.get(row)) != nil {
		t.store.put(row, nil)
	}
}
