package task

import (
	"bytes"
	"cmp"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Damage can destroy a row together with every row that names it, such as a key's state and its head. A repair then
// sees no trace of the loss. Since format 6, the checkpoint's metadata therefore counts the kinds with the rule
// [shard.RescueCounts]. No command depends on the counts.

// rowCounts holds those counts by prefix. It omits the rows without a name, and the messages that a run has read.
type rowCounts struct {
	byPrefix [128]int64
	known    bool // the counts include all rows of the checkpoint
}

// countedKinds are the kinds with the rule [shard.RescueCounts].
var countedKinds = func() (kinds []shard.StoredKind) {
	for _, k := range shard.StoredKinds {
		if k.Rescue == shard.RescueCounts {
			kinds = append(kinds, k)
		}
	}
	return kinds
}()

// keyRowCounts is one key's part of rowCounts.
type keyRowCounts struct{ states, values, unread int64 }

func (k *keyHead) rowCounts() keyRowCounts {
	return keyRowCounts{min(k.stateBytes, 1), min(k.valueBytes, 1), int64(len(k.mailbox))}
}

// replaceKey counts the change of a key.
func (c *rowCounts) replaceKey(old, next keyRowCounts) {
	c.byPrefix[prefixKeyState] += next.states - old.states
	c.byPrefix[prefixKeyValues] += next.values - old.values
	c.byPrefix[prefixKeyMessage] += next.unread - old.unread
}

// addRow counts a row of a checkpoint, except one of a key.
func (c *rowCounts) addRow(key []byte) {
	ofKey := key[0] == prefixKeyState || key[0] == prefixKeyValues || key[0] == prefixKeyMessage
	named := len(bytes.TrimRight(key[1:], "\x00")) > 0
	if named && !ofKey && int(key[0]) < len(c.byPrefix) {
		c.byPrefix[key[0]]++
	}
}

// countResidentRows updates the counts of the kinds that are always in memory.
func (t *Tasks) countResidentRows() {
	n := &t.rowCounts.byPrefix
	n[prefixOutbox] = int64(len(t.outbox.letters))
	n[prefixMessage] = int64(t.mail.count)
	n[prefixReservation] = int64(len(t.booked.byID))
	n[prefixSchedule] = int64(len(t.schedules.rows))
}

// countColdRows counts the other kinds for metadata that lacks them. Like countStored, it never fails.
func (t *Tasks) countColdRows() {
	c := &t.rowCounts
	c.known = true
	for _, prefix := range []byte{prefixTombstone, prefixNote, prefixKeyHead} {
		var bad error
		from, to := prefixRange(prefix)
		err := t.cold.Scan(from, to, func(key, value []byte) bool {
			if prefix != prefixKeyHead {
				c.addRow(key)
				return true
			}
			var k *keyHead
			k, bad = decodeKeyHead(KeyHash{}, value)
			c.replaceKey(keyRowCounts{}, k.rowCounts())
			return bad == nil
		})
		c.known = c.known && cmp.Or(err, bad) == nil
	}
}

// appendRowCounts appends a list of prefixes with their counts, which is empty if they are unknown.
func (t *Tasks) appendRowCounts(meta []byte) []byte {
	if t.journal.Rules < shard.Format6 {
		return meta
	}
	if !t.rowCounts.known {
		return wire.AppendUint(meta, 0)
	}
	meta = wire.AppendUint(meta, uint64(len(countedKinds)))
	for _, k := range countedKinds {
		meta = wire.AppendInt(append(meta, k.ID[0]), t.rowCounts.byPrefix[k.ID[0]])
	}
	return meta
}

func (t *Tasks) readRowCounts(meta *wire.Reader) {
	c := &t.rowCounts
	c.known = false
	if t.journal.Rules < shard.Format6 {
		return
	}
	for range meta.Count(2) {
		prefix, n := meta.U8(), meta.Int()
		if int(prefix) >= len(c.byPrefix) {
			meta.Fail("unknown kind of row")
			return
		}
		c.byPrefix[prefix] = n
		c.known = true
	}
}

// lostSince returns the number of rows by which c falls short of the earlier counts, by [shard.StoredKind].Name.
func (c *rowCounts) lostSince(before *rowCounts) (lost map[string]uint64) {
	for _, k := range countedKinds {
		n := before.byPrefix[k.ID[0]] - c.byPrefix[k.ID[0]]
		if n <= 0 {
			continue
		}
		if lost == nil {
			lost = map[string]uint64{}
		}
		lost[k.Name] = uint64(n)
	}
	return lost
}
