package ledger

import (
	"bytes"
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
	index uint64 // of its command
}

func (c *Control) cutoffAt(key []byte) (int, bool) {
	return slices.BinarySearchFunc(c.cutoffs, key, func(x storedCutoff, key []byte) int { return bytes.Compare(x.Key[:], key) })
}

func (c *Control) cutoffPut(x *CutoffPut) Outcome {
	if x.Cutoff == "" || len(x.Cutoff) > maxCutoffBytes {
		return invalid("the cutoff is missing or too long")
	}
	i, known := c.cutoffAt(x.Key[:])
	if known {
		return Outcome{Replayed: true, Detail: c.cutoffs[i].Cutoff}
	}
	c.cutoffs = slices.Insert(c.cutoffs, i, storedCutoff{*x, c.index})
	c.touch(rowCutoff, string(x.Key[:]))
	if len(c.cutoffs) > MaxCutoffs {
		oldest := slices.MinFunc(c.cutoffs, func(a, b storedCutoff) int { return cmp.Compare(a.index, b.index) })
		i, _ = c.cutoffAt(oldest.Key[:])
		c.cutoffs = slices.Delete(c.cutoffs, i, i+1)
		c.touch(rowCutoff, string(oldest.Key[:]))
	}
	return Outcome{Detail: x.Cutoff}
}

func (x *storedCutoff) appendRow(dst []byte) []byte {
	return appendUint(appendString(append(dst, x.Key[:]...), x.Cutoff), x.index)
}

func (c *Control) cutoffRow(key string, b []byte) []byte {
	if i, ok := c.cutoffAt([]byte(key)); ok {
		return c.cutoffs[i].appendRow(b)
	}
	return nil
}

func (c *Control) restoreCutoff(r *reader) (name string) {
	var x storedCutoff
	x.read(r)
	x.index = r.uint()
	c.cutoffs = append(c.cutoffs, x)
	return string(x.Key[:])
}

func (c *Control) cutoffDigest(h uint64) uint64 {
	var buf []byte
	for i := range c.cutoffs {
		buf = c.cutoffs[i].appendRow(buf[:0])
		h = hashBytes(h, buf)
	}
	return h
}
