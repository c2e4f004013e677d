package ledger

import "fmt"

const (
	kindEvictEffects     kind = 175
	kindExpireTombstones kind = 176
)

// EvictEffects is [EvictSettled] for exactly_once tasks: each leaves a [Tombstone].
type EvictEffects struct {
	BeforeMillis int64
	Effects      []EvictedEffect // at most 1,024
}

// EvictedEffect is one task of an [EvictEffects].
type EvictedEffect struct {
	ID TaskID
	// Fingerprint lets a node recognize an equivalent request once the payloads are gone.
	// It is opaque to the ledger.
	Fingerprint [32]byte
}

func (*EvictEffects) kind() kind { return kindEvictEffects }

// Append implements Command.
func (c *EvictEffects) Append(dst []byte) []byte {
	dst = appendUint(appendInt(appendHead(dst, kindEvictEffects), c.BeforeMillis), uint64(len(c.Effects)))
	for i := range c.Effects {
		dst = append(append(dst, c.Effects[i].ID[:]...), c.Effects[i].Fingerprint[:]...)
	}
	return dst
}

func (c *EvictEffects) read(r *reader) {
	c.BeforeMillis = r.int()
	var x EvictedEffect
	for range r.count(len(x.ID) + len(x.Fingerprint)) {
		r.fixed(x.ID[:])
		r.fixed(x.Fingerprint[:])
		c.Effects = append(c.Effects, x)
	}
}

func (t *Tasks) evictEffects(c *EvictEffects) Outcome {
	all := Evict{BeforeMillis: c.BeforeMillis}
	for i := range c.Effects {
		all.IDs = append(all.IDs, c.Effects[i].ID)
	}
	return t.evictEach(&all, true, func(k int, e *entry) {
		if e.x != nil && e.key != ([16]byte{}) {
			t.putTombstone(e, c.Effects[k].Fingerprint)
		}
	})
}

// ExpireTombstones deletes the tombstones of tasks that ended before BeforeMillis. Their
// idempotency keys can then be used again.
type ExpireTombstones struct {
	BeforeMillis int64
	IDs          []TaskID // at most 1,024
}

func (*ExpireTombstones) kind() kind { return kindExpireTombstones }

// Append implements Command.
func (c *ExpireTombstones) Append(dst []byte) []byte {
	return appendIDs(appendInt(appendHead(dst, kindExpireTombstones), c.BeforeMillis), c.IDs)
}

func (c *ExpireTombstones) read(r *reader) { c.BeforeMillis, c.IDs = r.int(), readIDs(r) }

func (t *Tasks) expireTombstones(c *ExpireTombstones) Outcome {
	if len(c.IDs) > maxEvict {
		return Outcome{Code: Invalid, Detail: fmt.Sprintf("%d tombstones exceed the limit of %d", len(c.IDs), maxEvict)}
	}
	n := 0
	for _, id := range c.IDs {
		if e := t.findTombstone(id); e != nil && e.completed < c.BeforeMillis {
			t.putTombstoneRow(prefixTombstone, id, nil)
			t.putTombstoneRow(prefixTombstoneKey, e.key, nil)
			t.payloads.freedBytes += deletedRowBytes
			n++
		}
	}
	if n == 0 {
		return Outcome{Replayed: true}
	}
	t.journal.write(&Record{Verb: VerbEvict, Index: t.index, TimeMillis: t.now, Detail: fmt.Sprintf("%d keys of effects that ended before %d", n, c.BeforeMillis)})
	return Outcome{}
}
