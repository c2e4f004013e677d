package budget

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
)

// open loads the previous process's journal, once. Its calls become the oldest finished calls; those
// that were in flight keep their estimates.
func (k *Keeper) open() {
	if k.journal != nil {
		return
	}
	k.journal = &journal{fs: k.FS, path: k.FS.PathJoin(k.Dir, JournalName), node: k.Node, boot: bootID(), logger: k.Logger}
	b, err := k.journal.read()
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		k.Logger.Warn("cannot read the call journal; this node's budget shares count as spent", "layer", "L2", "error", err)
	}
	s := parseJournal(b, k.Node, k.journal.boot)
	k.finished, k.number, k.resent, k.journal.trusted = s.finished, s.number, s.count, s.trusted
	for _, id := range slices.Sorted(maps.Keys(s.inFlight)) {
		k.finished = append(k.finished, s.inFlight[id])
	}
	k.recovered, k.restart = len(k.finished), ledger.RestartUnknown
	now := k.Cluster.Now()
	for _, e := range k.finished {
		e.id = 0 // new calls reuse the IDs
		for _, c := range e.charges {
			k.shareOf(c.shareKey, now).unrecorded += c.amount
		}
	}
	if len(b) > 0 {
		k.compact()
	}
}

// verify compares the journal with the ledger before the first batch is sent. It returns false if
// there is nothing to send yet, or the control shard is unavailable.
func (k *Keeper) verify(ctx context.Context) bool {
	k.mu.Lock()
	verified, needed := k.verified, len(k.finished)+len(k.budgets)+len(k.shares) > 0
	k.mu.Unlock()
	if verified || !needed {
		return verified
	}
	if err := k.Cluster.CatchUp(ctx); err != nil {
		k.backOff(ctx, err)
		k.Wake()
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	b := &batch{Spending: ledger.Spending{Node: k.Node, Number: k.number}, began: k.Cluster.Now()}
	var last uint64
	k.Cluster.View(func(c *ledger.Control) { last = c.LastBatch(k.Node) })
	switch {
	case last > k.number: // the journal lost its end or is an old copy, so its calls may be recorded already
		k.discard(k.recovered)
		k.number, k.journal.trusted = last, false
	case last == k.number:
		k.discard(k.resent)
	default: // the original may still arrive, so the same calls are sent under the same number
		k.fill(b, k.resent, nil, false)
		k.recovered -= len(b.entries)
	}
	if k.resent, k.verified = 0, true; k.journal.trusted {
		k.restart = ledger.RestartComplete
	}
	k.compact()
	return true
}

// discard forgets the oldest finished calls, which were recovered.
func (k *Keeper) discard(count int) {
	for _, e := range k.finished[:count] {
		for _, c := range e.charges {
			k.shares[c.shareKey].unrecorded -= c.amount
		}
	}
	k.finished, k.recovered = k.finished[count:], k.recovered-count
}

func (k *Keeper) compactIfDue() {
	if j := k.journal; j.grown >= compactBytes || (j.grown > 0 || j.failed) && time.Since(j.rewritten) >= compactAfter {
		k.compact()
	}
}

// compact rewrites the journal with only the calls that may not be recorded yet.
func (k *Keeper) compact() {
	var b []byte
	finished, inBatch := k.finished, k.resent
	if k.sending != nil {
		finished, inBatch = slices.Concat(k.sending.entries, finished), len(k.sending.entries)
	}
	for _, e := range finished {
		b = appendEntry(b, recordEnd, e)
	}
	for _, e := range k.inFlight {
		b = appendEntry(b, recordStart, e)
	}
	k.journal.rewrite(appendBatch(b, k.number, inBatch))
	k.journal.grown = inBatch // the calls of the batch must leave the file later
}
