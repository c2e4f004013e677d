package task

import (
	"cmp"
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
//
// That key contains the creator's ID, which changes when a lost workflow is submitted again. Since format 9, an undo that
// covers one effect and nothing else therefore takes its key from the effect's key:
//
//   - The effect grants one claim, and a later call gets the next key, so each charge has a refund key of its own.
//   - The effect offers the key, and its creator decides. One that predates format 9 declines, because a lost history
//     can have run the undo under the earlier key. If the creator no longer exists, the claimant decides.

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
	if own == nil || own.Kind != StepChild {
		sum += coverageOfPart([]byte(undo.Name))
	}
	for _, s := range steps {
		if s.Kind == StepChild && !s.didNotHappen() && !s.Child.IsZero() {
			sum += coverageOfPart(s.Child[:])
		}
	}
	return sum
}

func coverageOfPart(part []byte) uint64 {
	digest := sha256.Sum256(part)
	return binary.BigEndian.Uint64(digest[:])
}

// formatFlag returns the flag that records the format under which a task is created.
func (t *Tasks) formatFlag() entryFlags {
	if t.journal.Rules >= shard.Format9 {
		return flagFormat9
	}
	return 0
}

// isOnlyEffectOf reports whether e is an effect with a key, and all the work that a claim's undo step covers.
func (e *entry) isOnlyEffectOf(c *UndoClaim) bool {
	return e.guarantee == shard.ExactlyOnce && e.key != [16]byte{} && c.Covers == coverageOfPart(e.id[:])
}

// redirectForKey sends a claim that the child e has granted to the task that decides the key of its undo.
func (t *Tasks) redirectForKey(e *entry, c *UndoClaim) {
	won := c.Stage == claimGranted && e.recovery().sharing.undoer == c.Caller
	if !won || c.Covers == 0 {
		return
	}
	switch creator := e.creator(); {
	case t.journal.Rules >= shard.Format9 && e.isOnlyEffectOf(c):
		c.Stage = claimLendKey
		c.At = cmp.Or(creator, c.Caller)
		c.Key = fmt.Sprintf("undo-%x", e.key)
	case !creator.IsZero() && creator != c.Caller:
		c.Stage = claimLendKey
		c.At = creator
	}
}

// lendKey passes a granted claim on to its workflow. It carries the key that the effect has offered, or that of the
// creator's undo, or none.
func (t *Tasks) lendKey(c *UndoClaim) {
	next := *c
	next.Stage = claimGranted
	offered := c.Key != ""
	switch _, e := t.find(c.At); {
	case e == nil && offered && c.At != c.Caller:
		next.Stage = claimLendKey
		next.At = c.Caller
	case e == nil, offered && e.flags&flagFormat9 != 0:
	case e.recovery().UndoCause == 0, offered && c.At == c.Caller:
		next.Key = ""
	default:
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
