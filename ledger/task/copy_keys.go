package task

import (
	"cmp"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// An origin may reuse an idempotency key while the receiver of its link still has the earlier copy. Since format 8, a copy
// therefore names its original, and passes its key on to the copy of the next one. Invariants:
//
//   - The key finds the latest copy, and [shard.SupersededKey] finds an earlier one.
//   - Only the index changes. A superseded copy still shows its key, and keeps its retention.
//   - A tombstone keeps the name of the original.

// SupersedeCopy frees the scoped key of a link's copy. It does nothing unless the key finds that task. Since format 8.
type SupersedeCopy struct {
	ID         shard.TaskID
	Fleet, Key string
}

// AdoptCopy gives a link's copy another original. It does nothing unless the scoped key finds that task. Since format 8.
type AdoptCopy struct {
	ID                shard.TaskID
	Fleet, Key        string
	Original, History string // see [shard.CopyOrigin]
}

func (t *Tasks) supersedeCopy(c *SupersedeCopy) shard.Outcome {
	return t.changeCopy(c.ID, c.Fleet, c.Key, func(i uint32, e *entry) string {
		provenance := shard.DecodeProvenance(mustRead(decodeSpec(e.spec)).Provenance)
		key := wire.KeyHash([]byte(c.Fleet), []byte(shard.SupersededKey(c.Key, copyOriginOf(&provenance).Original)))
		if _, taken := t.keyHolder(key); taken { // the original is not known, or has two copies
			key = wire.KeyHash([]byte(c.Fleet), []byte(shard.SupersededKey(c.Key, c.ID.String())))
		}
		if i == 0 {
			t.putTombstoneRow(prefixTombstoneKey, e.key, nil)
			t.putTombstoneRow(prefixTombstoneKey, key, wire.Clone(e.id[:]))
			t.keys.add(&key)
			t.renewal.noteKey(&key)
			e.key = key
		} else {
			t.dropKey(i, e)
			e.flags &^= flagKeyRow
			e.key = key
			t.keepKey(i, e)
		}
		return "the key of task " + c.ID.String() + ", which its origin has reused"
	})
}

func (t *Tasks) adoptCopy(c *AdoptCopy) shard.Outcome {
	if c.Original == "" || max(len(c.Original), len(c.History)) > wire.MaxNameBytes {
		return invalid("the original is missing, or a name is too long")
	}
	return t.changeCopy(c.ID, c.Fleet, c.Key, func(i uint32, e *entry) string {
		s := mustRead(decodeSpec(e.spec))
		p := shard.DecodeProvenance(s.Provenance)
		p.CopyOf = shard.CopyOrigin{Original: c.Original, History: c.History}
		if i == 0 {
			s.Provenance = p.Encode()
			e.spec = s.Append(nil)
		} else {
			t.replaceProvenance(e, &s, &p)
		}
		return "the earlier original of task " + c.ID.String() + ", which is now the copy of " + c.Original
	})
}

// changeCopy applies change to the copy that a key finds. Its index is 0 for a tombstone. It returns the text that the
// audit log shows as evicted.
func (t *Tasks) changeCopy(id shard.TaskID, fleet, key string, change func(uint32, *entry) string) shard.Outcome {
	if scope, _ := shard.CutKeyScope(key); scope == "" {
		return invalid("the key has no scope")
	}
	if holder, found := t.keyHolder(wire.KeyHash([]byte(fleet), []byte(key))); !found || holder != id {
		return shard.Outcome{ID: id, Replayed: true}
	}
	var detail string
	if i, e := t.find(id); e != nil {
		if i == 0 { // reload from the checkpoint
			i, e = t.keep(e)
		}
		detail = change(i, e)
		t.touch(i, e)
	} else {
		var w row
		fingerprint, _, err := t.readTombstone(id, &w)
		if err != nil {
			panic(err.Error())
		}
		e = new(w.entry(t.names))
		detail = change(0, e)
		t.putTombstoneRow(prefixTombstone, id, e.appendRow(fingerprint[:]))
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now, Detail: wire.Cut(detail, wire.MaxDetailBytes)})
	return shard.Outcome{ID: id}
}

func (t *Tasks) keyHolder(key [16]byte) (id shard.TaskID, found bool) {
	if e := t.findKey(&key); e != nil {
		return e.id, true
	}
	return id, false
}

// copyOriginOf returns the origin of a copy. Before format 8, only a copy that may be retried here names its original.
func copyOriginOf(p *shard.Provenance) shard.CopyOrigin {
	return cmp.Or(p.CopyOf, shard.CopyOrigin{Original: p.Original})
}

// provenanceOfTombstone returns the part of an encoded provenance that a tombstone keeps.
func (t *Tasks) provenanceOfTombstone(encoded []byte) []byte {
	if t.journal.Rules < shard.Format8 {
		return nil
	}
	p := shard.DecodeProvenance(encoded)
	kept := shard.Provenance{CopyOf: copyOriginOf(&p), Customer: p.Customer}
	return kept.Encode()
}

// PeekCopy returns the task or tombstone that a scoped key finds, and its origin. The ID is zero if the key is free.
func (t *Tasks) PeekCopy(fleet, key string) (id shard.TaskID, origin shard.CopyOrigin, err error) {
	hash := wire.KeyHash([]byte(fleet), []byte(key))
	if !t.keys.mayHave(&hash) {
		return id, origin, nil
	}
	copied, found, err := t.peekKey(hash)
	if err == nil && !found {
		copied, found, err = t.peekTombstoneKey(hash)
	}
	if err != nil || !found {
		return id, origin, err
	}
	return copied.ID, copyOriginOf(new(shard.DecodeProvenance(copied.Spec.Provenance))), nil
}

func (t *Tasks) peekTombstoneKey(hash [16]byte) (Task, bool, error) {
	id, found, err := t.tombstoneRow(prefixTombstoneKey, hash)
	if err != nil || !found {
		return Task{}, false, wrapCold(t.shard, err)
	}
	if len(id) != len(shard.TaskID{}) {
		return Task{}, false, wrapCold(t.shard, wire.ErrMalformed)
	}
	tombstone, found, err := t.Tombstone(shard.TaskID(id))
	return tombstone.Task, found, err
}
