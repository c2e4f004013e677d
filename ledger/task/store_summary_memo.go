package task

import "github.com/quorate/quorate/ledger/shard"

// Memo is a place for a reader's result about the dead letters or the retrying tasks of a [MemoRange]. When one of those
// tasks changes, the range gets a new, empty Memo. A reader that takes the Memo before it reads the tasks therefore
// cannot publish a stale result. The ledger never accesses Value, so readers need a lock of their own.
type Memo struct{ Value any }

// MemoRange is a range of up to some 16,000 tasks. Its memos may be nil.
type MemoRange struct {
	After, Before         shard.TaskID // as in a Search
	Last                  shard.TaskID // After of the next range; zero in the last range
	DeadLetters, Retrying *Memo
}

// Contains reports whether an ID is in the range.
func (r *MemoRange) Contains(id shard.TaskID) bool {
	return (&Query{After: r.After, Before: r.Before}).covers(id)
}

// MemoRangeAfter returns the range of the IDs that directly follow an ID.
func (t *Tasks) MemoRangeAfter(id shard.TaskID) MemoRange {
	index := &t.summaries
	i := index.segmentOf(successor(id))
	g := index.segments[i]
	r := MemoRange{After: g.after(), DeadLetters: g.deadLetters, Retrying: g.retrying}
	if i+1 < len(index.segments) {
		r.Last = index.segments[i+1].after()
		r.Before = successor(r.Last)
	}
	return r
}

// resetMemos replaces the memos about the tasks that have one of the given flags.
func (s *segment) resetMemos(flags status) {
	if flags&statusDeadLetter != 0 {
		s.deadLetters = new(Memo)
	}
	if flags&statusRetrying != 0 {
		s.retrying = new(Memo)
	}
}
