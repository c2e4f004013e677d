package ledger

// A Bloom filter cannot forget a name, so the filters of keys and old IDs would grow with every task that the shard
// has ever had. Once half of their names belong to evicted tasks, the shard replaces both. It builds the new key filter
// from the checkpoint in small steps, and uses the old one until then. Results do not depend on the filters.

// renewalEvictions is the least number of evictions between two renewals.
var renewalEvictions = bloomFirstNames / 2 // smaller in tests

// Limits of the scan for key rows.
const (
	renewalStepRows = 256 // per call of ThawSome
	renewalMinSteps = 64  // per checkpoint; one more for every renewalStepRows/4 tasks in it, to outpace new keys
)

// filterRenewal is the state of the replacement of the filters.
type filterRenewal struct {
	evictions int    // since the last renewal began
	keys      *bloom // the next key filter; nil between renewals
	kinds     []byte // prefixes of the rows that remain to be scanned
	from      []byte // where the scan of kinds[0] continues; nil at its start
	steps     int    // left for the current checkpoint
}

// noteKey must be called for every key that gets a task or a tombstone.
func (r *filterRenewal) noteKey(key *[16]byte) {
	if r.keys != nil {
		r.keys.add(key)
	}
}

// renewFilters does one step of a renewal that is due, and reports whether another should follow now. Call it only
// while the last Freeze is readable from Cold.
func (t *Tasks) renewFilters() (more bool) {
	r := &t.renewal
	if r.keys == nil {
		if r.evictions < max(renewalEvictions, t.oldIDs.names/4) { // a task enters oldIDs when it finishes and when it is evicted
			return false
		}
		t.beginRenewal()
	}
	from, to := prefixRange(r.kinds[0])
	if r.from != nil {
		from = r.from
	}
	rows, wellFormed := 0, true
	r.from = nil
	err := t.cold.Scan(from, to, func(key, _ []byte) bool {
		if wellFormed = len(key) >= rowKeySize; !wellFormed {
			return false
		}
		r.keys.add((*[16]byte)(key[len(key)-16:]))
		if rows++; rows == renewalStepRows {
			r.from = append(clone(key), 0)
		}
		return r.from == nil
	})
	if err != nil || !wellFormed { // keep the old filter, which is complete
		*r = filterRenewal{}
		return false
	}
	if r.from == nil {
		r.kinds = r.kinds[1:]
	}
	if len(r.kinds) == 0 {
		t.keys, r.keys = *r.keys, nil
		return false
	}
	r.steps--
	return r.steps > 0
}

// beginRenewal empties the filter of old IDs, and starts the next key filter with the keys that the checkpoint may lack.
func (t *Tasks) beginRenewal() {
	t.restoredMillis, t.oldIDs = max(t.restoredMillis, t.leftMillis), bloom{ids: true}
	r := &t.renewal
	r.evictions, r.keys, r.kinds, r.from = 0, new(bloom), []byte{prefixOldKey, prefixKey, prefixTombstoneKey}, nil
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			break
		}
		r.keys.add(&t.slab.at(it.place).key)
	}
	for i := range t.extras {
		if x := &t.extras[i]; x.prefix == prefixTombstoneKey {
			r.keys.add(&x.name)
		}
	}
}
