package ledger

import "fmt"

// Evict permanently deletes finished tasks and their idempotency keys, but not their audit records.
// The shard leader proposes it when their retention expires. It skips tasks that did not finish
// before BeforeMillis, and tasks with a [Txn] (see [EvictSettled]).
type Evict struct {
	BeforeMillis int64
	IDs          []TaskID // at most maxEvict
}

const maxEvict = 1024

// EvictSettled is like Evict but also deletes tasks with a [Txn], once they need no further
// resolution. Evict keeps its behavior so that old logs replay unchanged.
type EvictSettled Evict

func (*EvictSettled) kind() kind { return kindEvictSettled }

// Append implements Command.
func (c *EvictSettled) Append(dst []byte) []byte {
	at := len(dst)
	dst = (*Evict)(c).Append(dst)
	dst[at+1] = uint8(kindEvictSettled)
	return dst
}

func (c *EvictSettled) read(r *reader) { (*Evict)(c).read(r) }

func (*Evict) kind() kind { return kindEvict }

// Append implements Command.
func (c *Evict) Append(dst []byte) []byte {
	dst = appendInt(appendHead(dst, kindEvict), c.BeforeMillis)
	dst = appendUint(dst, uint64(len(c.IDs)))
	for i := range c.IDs {
		dst = append(dst, c.IDs[i][:]...)
	}
	return dst
}

func (c *Evict) read(r *reader) {
	c.BeforeMillis = r.int()
	if n := r.count(len(TaskID{})); n > 0 {
		c.IDs = make([]TaskID, n)
	}
	for i := range c.IDs {
		r.fixed(c.IDs[i][:])
	}
}

func (t *Tasks) evict(c *Evict, txns bool) Outcome { return t.evictEach(c, txns, func(int, *entry) {}) }

// evictEach calls evicting with the position in c.IDs of each task that it is about to evict.
func (t *Tasks) evictEach(c *Evict, txns bool, evicting func(k int, e *entry)) Outcome {
	if len(c.IDs) > maxEvict {
		return Outcome{Code: Invalid, Detail: fmt.Sprintf("%d tasks exceed the limit of %d", len(c.IDs), maxEvict)}
	}
	n := 0
	for k, id := range c.IDs {
		i, e := t.find(id)
		if e != nil && i == 0 { // copy: settled calls find, which overwrites t.scratch
			own := *e
			e = &own
		}
		if e == nil || !e.state.Terminal() || e.completed >= c.BeforeMillis || e.x != nil && !(txns && t.settled(e)) {
			continue
		}
		if i == 0 { // reload from the checkpoint
			i, e = t.keep(e)
		}
		evicting(k, e)
		t.counts[e.state]--
		t.endedSum -= e.sum()
		if e.key != ([16]byte{}) {
			t.byKey.remove(i)
			if e.flags&flagKeyRow != 0 {
				t.extras = append(t.extras, extra{prefixKey, e.key, e.era})
			}
			e.key = [16]byte{}
		}
		e.flags |= flagEvicted // hidden, but in memory until a checkpoint deletes its rows
		t.dropFields(e, t.payloads.noteEvicted)
		t.evictSteps(e)
		t.payloads.freedBytes += int64(len(e.spec) + len(e.result) + deletedRowBytes)
		t.slab.bytes -= len(e.spec)
		e.result, e.spec, e.err, e.x = nil, nil, "", nil
		t.touch(i, e)
		t.renewal.evictions++
		n++
	}
	if n == 0 {
		return Outcome{Replayed: true}
	}
	t.rec = Record{Verb: VerbEvict, Index: t.index, TimeMillis: t.now, Detail: fmt.Sprintf("%d tasks that ended before %d", n, c.BeforeMillis)}
	t.journal.write(&t.rec)
	return Outcome{}
}

// settled reports whether a finished transactional task can be evicted. A halted saga or a failed
// rollback cannot, because it waits for a person. A possible manual rollback does not block
// eviction.
func (t *Tasks) settled(e *entry) bool {
	x := e.x
	if x.Stuck || x.Role == RoleSaga && e.state == StateFailed {
		return false
	}
	if x.Role != RoleVerify && x.Role != RoleRollback {
		return true
	}
	_, of := t.find(x.Of) // a hook must stay retryable while its task needs it
	return of == nil || of.state.Terminal() && (of.x == nil || !of.x.Stuck)
}

// encodeGone deletes the rows of an evicted task.
func (t *Tasks) encodeGone(e *entry) {
	for _, row := range []struct {
		flag   entryFlags
		prefix byte
	}{{flagOpenRow, prefixOpen}, {flagEndedRow, prefixEnded}} {
		if e.flags&row.flag != 0 {
			t.rows.deletes = append(t.rows.deletes, appendRowKey(nil, row.prefix, (*[16]byte)(&e.id)))
		}
	}
	e.flags &^= flagOpenRow | flagEndedRow
	e.listed = 0
}

// evicted reports whether the entry was evicted and only awaits the next checkpoint.
func (e *entry) evicted() bool { return e.flags&flagEvicted != 0 }
