package budget

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/files"
)

// open loads the previous process's journal, once. Its calls become the oldest finished calls; those
// that were in flight keep their estimates.
func (k *Keeper) open() {
	if k.journal != nil {
		return
	}
	k.journal = &journal{Config: &k.Config, path: k.FS.PathJoin(k.Dir, JournalName), boot: bootID()}
	b, err := files.FS{FS: k.FS}.Read(k.journal.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		k.Logger.Warn("cannot read the call journal; this node's budget shares count as spent", "layer", "L2", "error", err)
	}
	k.journalState, k.journal.trusted = parseJournal(b, k.Node, k.journal.boot)
	for _, id := range slices.Sorted(maps.Keys(k.inFlight)) {
		k.put(recordEnd, k.inFlight[id])
	}
	k.recovered, k.restart = len(k.finished), control.RestartUnknown
	for _, e := range k.finished {
		e.id = 0 // new calls reuse the IDs
		for _, c := range e.charges {
			k.shareOf(shareKey{c.AccountID, c.Window}, k.Cluster.Now()).unrecorded += int64(c.Spent)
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
	verified, needed := k.verified, len(k.finished)+len(k.budgets)+k.countShares() > 0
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
	b := &batch{Spending: control.Spending{Node: k.Node, Number: k.number}, began: k.Cluster.Now()}
	var last uint64
	k.Cluster.View(func(c *control.Control) { last = c.LastBatch(k.Node) })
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
		k.restart = control.RestartComplete
	}
	k.compact()
	return true
}

// discard forgets the oldest finished calls, which were recovered.
func (k *Keeper) discard(count int) {
	for _, e := range k.finished[:count] {
		for _, c := range e.charges {
			k.sharesLike(c.AccountID)[shareKey{c.AccountID, c.Window}].unrecorded -= int64(c.Spent)
		}
	}
	k.finished, k.recovered = k.finished[count:], k.recovered-count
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
