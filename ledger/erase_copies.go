package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

const kindEraseCopies kind = 96 // since Format3

// MaxErased is the maximum number of tasks in an [EraseCopies].
const MaxErased = 1 << 12

// EraseCopies follows [Erase] in every task shard. It deletes the messages about the tasks. It also has the shard's
// files purged, because earlier messages, reservations and commands from other shards may hold the tasks' text.
type EraseCopies struct{ Tasks []TaskID }

func (*EraseCopies) kind() kind { return kindEraseCopies }

// Append implements Command.
func (c *EraseCopies) Append(dst []byte) []byte {
	return appendIDs(appendHead(dst, kindEraseCopies), c.Tasks)
}

func (c *EraseCopies) read(r *reader) { c.Tasks = readIDs(r) }

func (t *Tasks) eraseCopies(c *EraseCopies) Outcome {
	if len(c.Tasks) > MaxErased || slices.Contains(c.Tasks, TaskID{}) {
		return Outcome{Code: Invalid, Detail: fmt.Sprintf("more than %d tasks, or a task ID is missing", MaxErased)}
	}
	erased := make(map[TaskID]bool, len(c.Tasks))
	for _, id := range c.Tasks {
		erased[id] = true
	}
	var found []*Message
	for _, b := range t.mail.boxes {
		for _, m := range b.list {
			if erased[m.Task] && !m.Read {
				found = append(found, m)
			}
		}
	}
	slices.SortFunc(found, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	for _, m := range found {
		t.mail.drop(m)
		t.noteMessage(m, VerbMessageEnd)
	}
	t.mail.setNext(t.mail.next)
	for _, prefix := range []byte{prefixMessage, prefixReservation, prefixOutbox, prefixLimitKey, prefixLimitRequest} {
		t.payloads.notePurged(prefixRange(prefix))
	}
	return Outcome{}
}

// Derived returns the tasks that were created from a task's data: its verify, rollback and check tasks, which
// [Erase] includes, and the tasks that its steps wait for.
func (t *Tasks) Derived(id TaskID) (hooks, children []TaskID, err error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil {
		return nil, nil, err
	}
	for seq := range e.steps.summary().Seq {
		s, err := t.stepAt(e, seq+1)
		if err != nil {
			return nil, nil, err
		}
		if s != nil && !s.Child.IsZero() {
			children = append(children, s.Child)
		}
	}
	for next := []*entry{e}; len(next) > 0; next = next[1:] {
		if next[0].x == nil {
			continue
		}
		for _, role := range []Role{RoleVerify, RoleRollback, RoleCheck} {
			id := next[0].x.hook(role)
			if id.IsZero() || slices.Contains(hooks, id) {
				continue
			}
			h, err := t.peekEntry(id)
			if err != nil {
				return nil, nil, err
			}
			if h != nil && e.x.Role == RoleNone {
				hooks, next = append(hooks, id), append(next, h)
			}
		}
	}
	return hooks, children, nil
}
