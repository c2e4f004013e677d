package ledger

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// Rows of the control shard's checkpoint, by key. Each value starts with a version u8.
// Brackets mark a list, which is prefixed with its count.
//
//	'c'                 cluster: ID (16 bytes), name, shards
//	'n' raft ID u64 BE  node: raft ID, node ID, peer, API and gossip addresses, version
//	'k' key             checkpoint key: raft ID, key, created at
//	'x' raft ID u64 BE  removed node: no fields
//	'q' name            rule pack: name, text (byte string), by, created at
//	'b' fleet           pack binding: fleet, [name]
//	'r' fleet           task retention: fleet, task ms, key ms, by, set at
//	'l' fleet           audit retention: fleet, ms, drop, by, set at
//	'w'                 key rotations: [from, to, old certificate, cross certificate, stage u8, by, since]
//	'd' agent ID        identity: agent, key and old key (32 bytes each), old until, status u8, reason, about, expiry, by,
//	                    created at, changed at
//	'u' agent ID        permit: agent, [capability], by, set at
//	'C' agent ID        certificate: agent, tier u8, model, key, capability digest and report digest (32 bytes each), passed,
//	                    by, cluster (16 bytes), record, issued at, expiry, revocation reason
//	'N' fleet           tier requirements: fleet, [capability, tier u8], only agent, expiry, by, set at
//	'o' agent ID        ratings: agent, [from, rating, claims, created at]
//	'v' fleet           reservation policy: fleet, flags u8, by, set at
//	'h' fleet           autonomy policy: fleet, score, by, set at
//	't' hash            token: hash, name, [role], fleet, [agent], expiry, by, created at
//	's' name            credential: name, origin, header, [allow], fleet, [agent], registered, [price], CA, key,
//	                    ciphertext (byte string), by, updated at
//	'z' raft ID u64 BE  last call batch: raft ID, number
//	'S' day u32 BE, task, credential 0 agent
//	                    usage: day, credential, agent, fleet, task, calls, tokens in, tokens out, cost
//	'B' name            budget: name, credential, fleet, agent, each, one limit per meter, by, updated at
//	'j' budget 0 agent 0 meter
//	                    share: budget, agent, meter u8, window, drawn, [raft ID, number, granted, held, expiry]
//	'e' name            outlet: name, fleet, about, key, ciphertext (byte string), by, updated at,
//	                    [shard, record, offset, hash, mark, failures, first failure at, lost, last error]
//	'D' name            document: name, text (byte string), by, updated at
//	'f' ID u64 BE fleet pitfall: ID, fleet, tool, error, capability, by, last by, reports, created at, last at, [fix, by, reports]
//	'g' fleet           leadership: fleet, leader, term, since, expiry, ms, election at, [agent, trust, asked at, ms];
//	                    the row with an empty fleet holds the term floor for new fleets
//	'a' agent ID        agent: ID, manifest, capabilities, max tasks, state u8, reason, incarnation, registered at, updated at
//	'K' key hash        request cutoff: key hash (16 bytes), cutoff, log index
//
// Since format 3, rows 'g' and 'a' may end with revisions (see as_of.go).
//
// The metadata holds the versions (see format.go), ledger time, record count and chain hash (32 bytes).
const (
	rowCluster = 'c'
	rowNode    = 'n'
	rowRemoved = 'x'
	rowKey     = 'k'
	rowAgent   = 'a'
	rowPack    = 'q'
	rowBinding = 'b'

	rowRetention = 'r'
	rowRecords   = 'l'
	rowToken     = 't'
	rowRekeys    = 'w'
	rowIdentity  = 'd'
	rowPermit    = 'u'
	rowOpinions  = 'o'

	rowCertificate = 'C'

	rowStrictness = 'v'
	rowAutonomy   = 'h'
	rowDemands    = 'N'
	rowPitfall    = 'f'
	rowLeadership = 'g'
	rowCredential = 's'
	rowCalls      = 'z'
	rowSpend      = 'S'
	rowBudget     = 'B'
	rowShare      = 'j'
	rowOutlet     = 'e'
	rowDocument   = 'D'
	rowCutoff     = 'K'
)

type rowName struct {
	prefix byte
	name   string
}

func raftName(id uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], id)
	return string(b[:])
}

func (c *Control) touch(prefix byte, name string) {
	c.dirty = append(c.dirty, rowName{prefix, name})
	c.changed = append(c.changed, rowName{prefix, name})
}

// Freeze returns the changes since the last Freeze; see [Tasks.Freeze].
func (c *Control) Freeze() (puts []KV, deletes [][]byte, meta []byte) {
	slices.SortFunc(c.dirty, func(a, b rowName) int {
		return cmp.Or(cmp.Compare(a.prefix, b.prefix), strings.Compare(a.name, b.name))
	})
	for _, d := range slices.Compact(c.dirty) {
		key := append([]byte{d.prefix}, d.name...)
		if value := c.row(d); value != nil {
			puts = append(puts, KV{key, value})
		} else {
			deletes = append(deletes, key)
		}
	}
	c.dirty = c.dirty[:0]
	return puts, deletes, c.appendMeta(nil)
}

// Thaw does nothing, because all control state stays in memory.
func (c *Control) Thaw() {}

func (c *Control) appendMeta(dst []byte) []byte {
	dst = appendInt(c.journal.appendMetaVersion(dst), c.now)
	dst = appendUint(dst, c.journal.head.Seq)
	return append(dst, c.journal.head.Hash[:]...)
}

// row encodes a row, or returns nil if its object was deleted.
func (c *Control) row(d rowName) []byte {
	b := []byte{rowVersion}
	switch d.prefix {
	case rowCluster:
		b = appendString(append(b, c.cluster.ID[:]...), c.cluster.Name)
		return appendUint(b, uint64(c.cluster.Shards))
	case rowNode:
		if i, ok := c.nodeAt(binary.BigEndian.Uint64([]byte(d.name))); ok {
			return c.nodes[i].append(b)
		}
		return nil
	case rowKey:
		if i, ok := c.keyAt(d.name); ok {
			return c.keys[i].append(b)
		}
		return nil
	case rowRemoved:
		return b
	case rowPack, rowBinding:
		return c.packRow(d, b)
	case rowRetention:
		return c.retentions.row(d.name, b)
	case rowRecords:
		return c.recordRetentions.row(d.name, b)
	case rowStrictness:
		return c.strictness.row(d.name, b)
	case rowAutonomy:
		return c.autonomies.row(d.name, b)
	case rowToken:
		return c.tokenRow(d.name, b)
	case rowRekeys:
		return c.rekeyRow(b)
	case rowIdentity:
		return c.identityRow(d.name, b)
	case rowPermit:
		return c.permitRow(d.name, b)
	case rowCertificate:
		return c.certificateRow(d.name, b)
	case rowDemands:
		return c.demands.row(d.name, b)
	case rowOpinions:
		return c.opinionRow(d.name, b)
	case rowPitfall:
		return c.pitfallRow(d.name, b)
	case rowLeadership:
		return c.leadershipRow(d.name, b)
	case rowCredential:
		return c.credentialRow(d.name, b)
	case rowCalls, rowSpend, rowBudget, rowShare:
		return c.spendingRow(d, b)
	case rowOutlet:
		return c.outletRow(d.name, b)
	case rowCutoff:
		return c.cutoffRow(d.name, b)
	case rowDocument:
		return c.documentRow(d.name, b)
	}
	if d.prefix != rowAgent {
		return c.memberRow(b, d)
	}
	if i, ok := c.agentAt(d.name); ok {
		return c.agents[i].append(b)
	}
	return nil
}

func (a *Agent) append(dst []byte) []byte {
	dst = appendBytes(appendString(dst, a.ID), a.Manifest)
	dst = appendUint(appendCapabilities(dst, a.Capabilities), uint64(a.MaxTasks))
	dst = appendString(append(dst, uint8(a.State)), a.Reason)
	dst = appendUint(dst, a.Incarnation)
	return appendRevision(appendInt(appendInt(dst, a.RegisteredMillis), a.UpdatedMillis), a.revision)
}

func (a *Agent) read(r *reader) {
	a.ID, a.Manifest = r.string(), r.bytes()
	a.Capabilities, a.MaxTasks = readCapabilities(r), r.uint32()
	a.State, a.Reason, a.Incarnation = AgentStatus(r.u8()), r.string(), r.uint()
	a.RegisteredMillis, a.UpdatedMillis, a.revision = r.int(), r.int(), readRevision(r)
	if a.State < AgentHealthy || a.State > AgentOffline {
		r.fail("no such state of an agent")
	}
}

// Restore rebuilds the state from the checkpoint in Cold. A nil meta gives an empty state.
func (c *Control) Restore(meta []byte) error {
	*c = *NewControl(c.cold, c.journal.sink)
	if meta == nil {
		return nil
	}
	r := newReader(meta)
	formats := readMetaVersion(&r)
	var h Head
	c.now, h.Seq = r.int(), r.uint()
	r.fixed(h.Hash[:])
	err := r.end()
	if err == nil {
		var bad error
		err = c.cold.Scan([]byte{0}, nil, func(key, value []byte) bool {
			bad = c.restoreRow(key, value)
			return bad == nil
		})
		err = cmp.Or(err, bad)
	}
	if err != nil {
		*c = *NewControl(c.cold, c.journal.sink)
		return fmt.Errorf("ledger: control shard: checkpoint: %w", err)
	}
	c.journal.restore(formats, h)
	return nil
}

// restoreRow decodes a row and appends the object to its list. Rows arrive in key order, so the
// lists stay sorted.
func (c *Control) restoreRow(key, value []byte) error {
	r := newReader(value)
	if v := r.u8(); r.err == nil && v != rowVersion {
		r.fail(fmt.Sprintf("row version %d is not known", v))
	}
	name := ""
	switch key[0] {
	case rowCluster:
		r.fixed(c.cluster.ID[:])
		c.cluster.Name, c.cluster.Shards = r.string(), r.uint32()
	case rowNode:
		var n Node
		n.read(&r)
		c.nodes = append(c.nodes, n)
		name = raftName(n.RaftID)
	case rowKey:
		var k Key
		k.read(&r)
		c.keys = append(c.keys, k)
		name = k.Key
	case rowRemoved:
		if len(key) != 9 {
			r.fail("not a raft ID")
			break
		}
		c.removed = append(c.removed, binary.BigEndian.Uint64(key[1:]))
		name = string(key[1:])
	case rowAgent:
		a := new(Agent)
		a.read(&r)
		c.agents = append(c.agents, a)
		name = a.ID
	case rowPack, rowBinding:
		name = c.restorePackRow(key[0], &r)
	case rowRetention, rowRecords, rowStrictness, rowAutonomy, rowDemands:
		name = c.restorePolicy(key[0], &r)
	case rowToken:
		name = c.restoreToken(&r)
	case rowRekeys:
		c.restoreRekeys(&r)
	case rowIdentity:
		name = c.restoreIdentity(&r)
	case rowPermit, rowCertificate, rowOpinions:
		name = c.restoreAgentDetail(key[0], &r)
	case rowPitfall:
		name = c.restorePitfall(&r)
	case rowLeadership:
		name = c.restoreLeadership(&r)
	case rowCredential:
		name = c.restoreCredential(&r)
	case rowCalls, rowSpend, rowBudget, rowShare:
		name = c.restoreSpending(key[0], &r)
	case rowOutlet:
		name = c.restoreOutlet(&r)
	case rowCutoff:
		name = c.restoreCutoff(&r)
	case rowDocument:
		name = c.restoreDocument(&r)
	default:
		name = c.restoreMemberRow(key[0], &r)
	}
	if r.err == nil && string(key[1:]) != name {
		r.fail("another row's key")
	}
	if err := r.end(); err != nil {
		return fmt.Errorf("row %q: %w", key, err)
	}
	return nil
}

// Summary returns a digest of the ledger time and the audit chain, which covers every recorded
// decision.
func (c *Control) Summary() uint64 { return hashBytes(ControlShard, c.appendMeta(nil)) }

// Changed returns a digest of the rows changed since the last call or Restore. Replicas get the
// same digest if they call it, and were restored, at the same log indexes.
func (c *Control) Changed() uint64 {
	h := c.changes
	c.changes = 0
	return h
}

// noteChanged adds the current command's changes to the Changed digest.
func (c *Control) noteChanged() {
	for _, d := range c.changed {
		c.changes = hashBytes(mix(c.changes, uint64(d.prefix)), []byte(d.name))
		c.changes = hashBytes(c.changes, c.row(d))
	}
	c.changed = c.changed[:0]
}

// Digest hashes the state. Replicas that have applied the same log have equal digests.
func (c *Control) Digest() uint64 {
	h := c.Summary()
	h = hashBytes(h, c.row(rowName{prefix: rowCluster}))
	h = mix(mix(mix(h, uint64(len(c.nodes))), uint64(len(c.removed))), uint64(len(c.agents)))
	var buf []byte
	for i := range c.nodes {
		buf = c.nodes[i].append(buf[:0])
		h = hashBytes(h, buf)
	}
	for i := range c.keys {
		buf = c.keys[i].append(buf[:0])
		h = hashBytes(h, buf)
	}
	for _, id := range c.removed {
		h = mix(h, id)
	}
	for _, a := range c.agents {
		buf = a.append(buf[:0])
		h = hashBytes(h, buf)
	}
	h = c.certificateDigest(c.spendingDigest(c.documentDigest(c.outletDigest(c.credentialDigest(c.leadershipDigest(c.pitfallDigest(h)))))))
	h = c.autonomies.digest(c.strictness.digest(c.recordRetentions.digest(c.retentions.digest(c.cutoffDigest(h)))))
	if h = c.opinionDigest(c.permitDigest(c.identityDigest(c.tokenDigest(c.packDigest(c.membership.digest(h)))))); len(c.rekeys) > 0 {
		h = hashBytes(h, c.rekeyRow(nil))
	}
	return h
}
