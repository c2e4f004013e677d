package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A client may submit a task again after damage has destroyed it. Its effects must then be verified first, so a repair
// leaves the most exact marks that it can:
//
//   - The hash of the task's idempotency key, which never expires.
//   - If the key is lost too, the digest of its request in the audit log. That misses a request with a relative time,
//     other white space or a salt, so the task's fleet and capability are marked as well.
//   - If the audit log lacks the task too, every capability.
//
// A restore or salvage knows nothing of the lost tasks. Since format 8, it marks every effect that has a verifier.
//
// The inexact marks also match new work, so they expire.
const (
	lostRequestMillis    = 90 * 24 * 3_600_000 // the default retention of an effect's key
	lostCapabilityMillis = 24 * 3_600_000      // and that of other keys
)

// VerificationPeriodMillis is the time after a loss of history in which every new effect that has a verifier is verified
// before its first run. It outlasts a cluster that stays paused for a long weekend.
const VerificationPeriodMillis = 7 * 24 * 3_600_000

// prefixLostKey starts the row of a mark. Only a repair writes such rows.
const prefixLostKey = 'Q'

var (
	anyCapability = capabilityMark("", "")
	anyVerifier   = capabilityMark("", "verifier") // a capability has a colon
)

// StartVerificationPeriod returns the command that follows [shard.ClusterRestored] in a task shard. It is a [Fence], so
// that shards which are added later inherit the mark. A shard before format 8 rejects it.
func StartVerificationPeriod() shard.Command { return &Fence{LostKeys: [][16]byte{anyVerifier}} }

// VerificationPeriodEndMillis returns the end of the shard's latest verification period, or 0 if it had none or an
// administrator has ended it.
func (t *Tasks) VerificationPeriodEndMillis() int64 {
	if !t.tracksOrigins() || !t.lostKeys[anyVerifier] || t.periodWasEnded() {
		return 0
	}
	return t.restoredAt + VerificationPeriodMillis
}

// capabilityMark cannot equal the hash of a key, which has no control characters.
func capabilityMark(fleet, capability string) [16]byte {
	return wire.KeyHash([]byte(fleet), []byte("\x00"+capability))
}

func (c *CheckpointRepair) mark(hash [16]byte) {
	c.Rows = append(c.Rows, shard.KV{appendRowKey(nil, prefixLostKey, &hash), []byte{1}})
}

// Marks returns the marks that the repair adds, for [Fence].LostKeys.
func (c *CheckpointRepair) Marks() (marks [][16]byte) {
	for _, row := range c.Rows {
		switch {
		case row.Key[0] != prefixLostKey:
		case row.Value != nil:
			marks = append(marks, [16]byte(row.Key[1:]))
		default:
			marks = slices.DeleteFunc(marks, func(m [16]byte) bool { return m == [16]byte(row.Key[1:]) })
		}
	}
	return marks
}

// LostKeyRows returns the distinct rows that add marks to a task shard's checkpoint. If unknown is true, tasks may be
// lost without a trace, so every capability is marked too.
func LostKeyRows(marks [][16]byte, unknown bool) []shard.KV {
	var c CheckpointRepair
	distinct := map[[16]byte]bool{}
	if unknown {
		marks = append(slices.Clip(marks), anyCapability)
	}
	for _, hash := range marks {
		if !distinct[hash] {
			distinct[hash] = true
			c.mark(hash)
		}
	}
	return c.Rows
}

// LacksKeys reports whether the key of some lost task is unknown. Then pass each audit record to AddRecord, in order.
func (c *CheckpointRepair) LacksKeys() bool { return c.repair.unmarked > 0 }

// AddRecord marks the missing tasks that are effects or have waited for a step, which may be one. A task that no row
// names may only have been evicted, so it is listed as suspected.
func (c *CheckpointRepair) AddRecord(r *shard.Record) {
	p, id := c.repair, r.Task
	p.wholeLog = p.wholeLog || r.Seq == 1
	if (r.Verb == shard.VerbSubmit || r.Verb == shard.VerbDeclare) && p.mayLackKey(id) {
		p.requests[id] = [16]byte(r.RequestDigest[:])
		if r.From == 0 { // otherwise it restates the task
			p.countMissing(id)
		}
	}
	request, missing := p.requests[id]
	hasEffects := missing && (r.Guarantee == shard.ExactlyOnce || r.Verb == shard.VerbStepOpen)
	if hasEffects {
		c.mark(request)
		c.mark(capabilityMark(r.Fleet, r.Capability))
	}
	if hasEffects && !p.lost[id] && (r.From == 0 || r.Verb == shard.VerbStepOpen) {
		c.Suspected = append(c.Suspected, id)
	}
	if hasEffects || r.To == shard.StateCompleted {
		delete(p.requests, id)
	}
}

func (p *repair) countMissing(id shard.TaskID) {
	p.unmarked--
	if p.unmarked >= 0 && !p.lost[id] {
		p.missing = append(p.missing, id)
	}
}

// EndRecords follows the last AddRecord. If the log has covered every lost task, it deletes the mark of all capabilities.
// If no other task is missing, it also adds them to Lost.
func (c *CheckpointRepair) EndRecords() {
	p := c.repair
	if p.unmarked > 0 || !p.wholeLog && len(p.missing) > 0 { // evicted tasks may have been counted in place of older ones
		return
	}
	if !p.hasRow(prefixLostKey, anyCapability[:]) {
		c.Rows = append(c.Rows, shard.KV{Key: appendRowKey(nil, prefixLostKey, &anyCapability)})
	}
	if p.unmarked == 0 {
		c.Lost, c.Suspected = append(c.Lost, p.missing...), nil
	}
}

// mayLackKey reports whether a task can be a lost one whose key is unknown.
func (p *repair) mayLackKey(id shard.TaskID) bool {
	if p.lost[id] {
		return !p.marked[id]
	}
	return p.out.LostCount > uint64(len(p.lost)) && !p.remains(id) && !p.hasRow(prefixTombstone, id[:])
}

// repeatsLost reports whether an effect matches any mark.
func (t *Tasks) repeatsLost(e *entry) bool {
	hasVerifier := e.x != nil && e.x.Terms.Verify.Declared()
	inPeriod := hasVerifier && e.created < t.VerificationPeriodEndMillis()
	return inPeriod && !e.isLinkCopy() || t.matchesMark(e)
}

// isLinkCopy reports whether another cluster has issued the task's key. That cluster remembers the effect, or has
// verified it after its own loss.
func (e *entry) isLinkCopy() bool {
	var v specView
	v.read(new(wire.NewReader(e.spec)))
	scope, _ := shard.CutKeyScope(string(v.key))
	return scope != ""
}

// matchesMark reports whether a task matches the mark of a repair. Its descendants are then in doubt too.
func (t *Tasks) matchesMark(e *entry) bool {
	if len(t.lostKeys) == 0 || e.key == [16]byte{} {
		return false
	}
	age := e.created - t.restoredAt
	if t.lostKeys[e.key] || age <= lostRequestMillis && t.lostKeys[[16]byte(e.request[:])] {
		return true
	}
	return age <= lostCapabilityMillis && (t.lostKeys[anyCapability] || t.lostKeys[capabilityMark(e.class.fleet, e.class.capability)])
}

func (t *Tasks) loadLostKeys() error {
	t.lostKeys = map[[16]byte]bool{}
	from, to := prefixRange(prefixLostKey)
	return t.cold.Scan(from, to, func(key, _ []byte) bool {
		if len(key) == rowKeySize {
			t.lostKeys[[16]byte(key[1:])] = true
		}
		return true
	})
}
