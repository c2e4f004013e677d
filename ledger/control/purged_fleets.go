package control

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Audit records and costs outlive a fleet's purge, and name the fleet only by its name. A later fleet of that name
// must neither read them nor pay for them, so the purge stores a [PurgedFleet] that separates the two.
//
// Invariants:
//
//   - A fleet that was never purged in format 6 has no such row, and owns its whole history.
//   - Records are separated by their numbers, so clocks do not matter. A shard that loses history from before the
//     purge reuses numbers, and those records count as former ones.
//   - A call belongs to the fleet in which it began, even if it is recorded or adjusted after the purge.
//   - Costs are summed by day, so a cost row's key has the number of earlier purges. The purge rewrites no row.

const rowPurgedFleet = 'X' // since Format6

// PurgedFleet describes the last purge of a fleet's name.
type PurgedFleet struct {
	Fleet       string
	Millis      int64
	LastRecords []uint64 // by shard: the number of the last audit record that can belong to the purged fleet

	purges   uint32 // of this name
	revision uint64 // of the purged fleet's record
}

func (p *PurgedFleet) key() string { return p.Fleet }

func (p *PurgedFleet) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendString(dst, p.Fleet), p.Millis)
	dst = wire.AppendUint(wire.AppendUint(dst, uint64(p.purges)), p.revision)
	return appendRecordNumbers(dst, p.LastRecords)
}

func (p *PurgedFleet) read(r *wire.Reader) {
	*p = PurgedFleet{Fleet: r.Str(), Millis: r.Int(), purges: r.Uint32(), revision: r.Uint(), LastRecords: readRecordNumbers(r)}
}

func appendRecordNumbers(dst []byte, numbers []uint64) []byte {
	dst = wire.AppendUint(dst, uint64(len(numbers)))
	for _, n := range numbers {
		dst = wire.AppendUint(dst, n)
	}
	return dst
}

func readRecordNumbers(r *wire.Reader) (numbers []uint64) {
	for range r.Count(1) {
		numbers = append(numbers, r.Uint())
	}
	return numbers
}

// PurgedFleet returns the last purge of a name, or nil. Callers must not modify it. Its methods accept nil.
func (c *Control) PurgedFleet(name string) *PurgedFleet { return c.purgedFleets.get(name) }

// HasPurgedFleets reports whether any name has a [PurgedFleet].
func (c *Control) HasPurgedFleets() bool { return len(c.purgedFleets.rows) > 0 }

// LastRecord returns the number of the last record that a shard wrote before the purge, or 0.
func (p *PurgedFleet) LastRecord(shard uint32) uint64 {
	if p == nil || int(shard) >= len(p.LastRecords) {
		return 0
	}
	return p.LastRecords[shard]
}

// OwnsRecord reports whether a record with the fleet's name belongs to a purged fleet. startedMillis is that of [shard.Record].
func (p *PurgedFleet) OwnsRecord(shardID uint32, seq uint64, startedMillis int64) bool {
	return seq <= p.LastRecord(shardID) || shardID == shard.ControlShard && p.OwnsCall(startedMillis)
}

// OwnsCall reports whether a call with the fleet's name began in a purged fleet.
func (p *PurgedFleet) OwnsCall(beganMillis int64) bool {
	return p != nil && beganMillis > 0 && beganMillis <= p.Millis
}

// ownsCost reports whether a cost row with the fleet's name belongs to a purged fleet.
func (p *PurgedFleet) ownsCost(row *CostRow) bool { return p != nil && row.purges < p.purges }

// purgesBefore returns the number of purges before a call began. It is exact for calls after the last purge but one.
func (p *PurgedFleet) purgesBefore(beganMillis int64) uint32 {
	switch {
	case p == nil:
		return 0
	case p.OwnsCall(beganMillis):
		return p.purges - 1
	}
	return p.purges
}

// markPurged stores a purge, and reports whether it is a new one.
func (c *Control) markPurged(x *PurgeControlRows) bool {
	previous, _ := c.purgedFleets.value(x.Fleet)
	if previous.revision == x.Revision {
		return false
	}
	// An adjustment could no longer find the cost rows of these charges.
	removeRows(&c.charges, func(y *Charge) bool { return y.Call.Fleet == x.Fleet && previous.OwnsCall(y.Call.Millis) })
	last := append([]uint64{c.journal.Head.Seq}, x.LastRecords...)
	c.purgedFleets.put(&PurgedFleet{Fleet: x.Fleet, Millis: c.now, LastRecords: last, purges: previous.purges + 1, revision: x.Revision})
	return true
}

// endPurge extends a purge to the audit record that has just deleted the fleet's record, and holds its old value.
func (c *Control) endPurge(deleted *Resource) {
	p, found := c.purgedFleets.value(deleted.Fleet)
	if !found || deleted.Kind != FleetResource || deleted.Revision != p.revision {
		return
	}
	p.LastRecords = slices.Clone(p.LastRecords)
	p.LastRecords[shard.ControlShard] = c.journal.Head.Seq
	c.purgedFleets.put(&p)
}

// purgedCallStart returns the StartedMillis of a later record about a call: zero, unless a purged fleet made the call.
func (c *Control) purgedCallStart(x *Call) int64 {
	if c.PurgedFleet(x.Fleet).OwnsCall(x.Millis) {
		return x.Millis
	}
	return 0
}

// predatesBudget reports whether a cost row belongs to a purged fleet with the name of a budget's fleet.
func (c *Control) predatesBudget(b *Budget, row *CostRow) bool {
	return c.PurgedFleet(b.Fleet).ownsCost(row)
}

// withPurgedCosts assigns the record of a correction to a purged fleet if its sums include that fleet's calls.
func (c *Control) withPurgedCosts(r shard.Record, rows []correctedRow) shard.Record {
	p := c.PurgedFleet(r.Fleet)
	if slices.ContainsFunc(rows, func(row correctedRow) bool { return p.ownsCost(&row.CostRow) }) {
		r.StartedMillis = p.Millis
	}
	return r
}
