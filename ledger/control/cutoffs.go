package control

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Limits of stored cutoffs.
const (
	MaxCutoffs     = 4096 // a new one replaces the oldest
	maxCutoffBytes = 2048
)

// CutoffPut stores the log positions at which a release, resignation or deregistration
// with an idempotency key first arrived. The outcome's Detail is the value stored first,
// so all copies of the request have one cutoff (see task.UnreserveAsOf).
type CutoffPut struct {
	Key    [16]byte // hash of the idempotency key and the request
	Cutoff string   // opaque to the ledger
}

type storedCutoff struct {
	CutoffPut
	index uint64 // log index of the command that stored it
}

func (c *Control) cutoffPut(x *CutoffPut) shard.Outcome {
	if x.Cutoff == "" || len(x.Cutoff) > maxCutoffBytes {
		return invalidf("the cutoff has %d bytes; it must have 1 to %d", len(x.Cutoff), maxCutoffBytes)
	}
	if old := c.cutoffs.get(string(x.Key[:])); old != nil {
		return shard.Outcome{Replayed: true, Detail: old.Cutoff}
	}
	if c.cutoffs.put(&storedCutoff{*x, c.index}); len(c.cutoffs.rows) > MaxCutoffs {
		c.cutoffs.remove(slices.MinFunc(c.cutoffs.rows, func(a, b *storedCutoff) int { return cmp.Compare(a.index, b.index) }).key())
	}
	return shard.Outcome{Detail: x.Cutoff}
}

func (x *storedCutoff) key() string { return string(x.Key[:]) }

func (x *storedCutoff) append(dst []byte) []byte {
	return wire.AppendUint(wire.AppendString(append(dst, x.Key[:]...), x.Cutoff), x.index)
}

func (x *storedCutoff) read(r *wire.Reader) {
	x.CutoffPut.read(r)
	x.index = r.Uint()
}
