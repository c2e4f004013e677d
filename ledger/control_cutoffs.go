package ledger

import (
	"cmp"
	"slices"
)

const kindCutoffPut kind = 174

// Limits of stored cutoffs.
const (
	MaxCutoffs     = 4096 // a new one replaces the oldest
	maxCutoffBytes = 2048
)

// CutoffPut stores the log positions at which a release, resignation or deregistration
// with an idempotency key first arrived. The outcome's Detail is the value stored first,
// so all copies of the request have one cutoff (see [UnreserveAsOf]).
type CutoffPut struct {
	Key    [16]byte // hash of the idempotency key and the request
	Cutoff string   // opaque to the ledger
}

func (*CutoffPut) kind() kind { return kindCutoffPut }

// Append implements Command.
func (c *CutoffPut) Append(dst []byte) []byte {
	return appendString(append(appendHead(dst, kindCutoffPut), c.Key[:]...), c.Cutoff)
}

func (c *CutoffPut) read(r *reader) {
	r.fixed(c.Key[:])
	c.Cutoff = r.string()
}

type storedCutoff struct {
	CutoffPut
	index uint64 // log index of the command that stored it
}

func (c *Control) cutoffPut(x *CutoffPut) Outcome {
	if x.Cutoff == "" || len(x.Cutoff) > maxCutoffBytes {
		return invalidf("the cutoff has %d bytes; it must have 1 to %d", len(x.Cutoff), maxCutoffBytes)
	}
	if old := c.cutoffs.get(string(x.Key[:])); old != nil {
		return Outcome{Replayed: true, Detail: old.Cutoff}
	}
	if c.cutoffs.put(&storedCutoff{*x, c.index}); len(c.cutoffs.rows) > MaxCutoffs {
		c.cutoffs.remove(slices.MinFunc(c.cutoffs.rows, func(a, b *storedCutoff) int { return cmp.Compare(a.index, b.index) }).key())
	}
	return Outcome{Detail: x.Cutoff}
}

func (x *storedCutoff) key() string { return string(x.Key[:]) }

func (x *storedCutoff) append(dst []byte) []byte {
	return appendUint(appendString(append(dst, x.Key[:]...), x.Cutoff), x.index)
}

func (x *storedCutoff) read(r *reader) {
	x.CutoffPut.read(r)
	x.index = r.uint()
}
