package task

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// A history that is repeated after a restore must give an undo task the same key, so that its verifier or its target
// recognizes it. The callers of a shared child can then end in another order. The last one therefore borrows the key
// that the child's creator would have used. Undos of different work never get the same key, because:
//
//   - Both undo steps cover only that child, which grants one claim.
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

// redirectForKey sends a claim that the child e has granted to its creator, unless that is the claimant.
func (e *entry) redirectForKey(c *UndoClaim) {
	won := c.Stage == claimGranted && e.recovery().sharing.undoer == c.Caller
	creator := e.creator()
	createdByAnother := !creator.IsZero() && creator != c.Caller
	if won && c.Single && createdByAnother {
		c.Stage = claimLendKey
		c.At = creator
	}
}

// lendKey passes a granted claim on to its workflow, with the key of the creator's undo if there is one.
func (t *Tasks) lendKey(c *UndoClaim) {
	next := *c
	next.Stage = claimGranted
	if _, e := t.find(c.At); e != nil && e.recovery().UndoCause != 0 {
		next.Key = t.undoKeyOfChild(e, c.Child)
	}
	t.sendClaim(&next)
}

// indexUndoKey is the kind of index entry that maps a completed child to a rollback's number and its undo key.
const indexUndoKey = 'u'

func undoKeyRow(e *entry, child shard.TaskID) payloadKey {
	return indexKey(e.id, indexUndoKey, string(child[:]))
}

// undoKeyOfChild returns the key of the undo that covers only this child, or "". Finding it reads all steps, and a
// duplicate asks for each child, so the first request of a rollback stores every result.
func (t *Tasks) undoKeyOfChild(e *entry, child shard.TaskID) string {
	round := fmt.Sprint(e.recovery().Rollbacks, " ")
	row := mustRead(t.readRow(undoKeyRow(e, child)))
	if key, current := strings.CutPrefix(string(row), round); current {
		return key
	}
	steps := mustRead(t.allSteps(e))
	slices.SortStableFunc(steps, compareOrder)
	b := bindUndos(steps, false)
	keys := map[shard.TaskID]string{}
	for _, s := range steps {
		if call := b.target[s]; call != nil && call.own != nil {
			keys[call.own.Child] = e.undoKey(s)
		}
	}
	for _, s := range steps {
		if s.Kind == StepChild && s.State == StepDone {
			t.payloads.set(undoKeyRow(e, s.Child), []byte(round+keys[s.Child]))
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
	if row := undoKeyRow(e, child); mustRead(t.readRow(row)) != nil {
		t.payloads.set(row, nil)
	}
}
