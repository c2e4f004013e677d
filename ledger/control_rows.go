package ledger

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// Rows of the control shard's checkpoint, each beginning with a version u8:
//
//	'c'                 cluster ID 16 bytes, name, shards
//	'n' raft ID u64 BE  a node: raft ID, node ID, peer, api, gossip address, version
//	'k' key             raft ID, key, entered at
//	'x' raft ID u64 BE  (nothing more): a removed node
//	'q' name            a rule pack: name, text (byte string), by, entered at
//	'b' fleet           its packs: fleet, names
//	'r' fleet           its retention: fleet, tasks, keys (ms each), by, set at
//	'l' fleet           that of its audit records: fleet, ms, drop, by, set at
//	'w'                 changes of the cluster's key: count, and of each from, to, old and cross certificate, stage u8, by, since
//	'd' agent ID        its identity: agent, key and old one 32 bytes each, old until, status u8, reason, about, end, by, entered at, changed at
//	'u' agent ID        what it may do at most: agent, capabilities, by, set at
//	'C' agent ID        its certificate: agent, tier u8, model, key, capabilities' and report's digest 32 bytes each, passed, by, cluster 16 bytes, record, at, end, lost
//	'N' fleet           what its agents need: fleet, count, and of each capability and tier u8, only agent, end, by, set at
//	'o' agent ID        opinions about it: agent, count, and of each from, rating, claims, entered at
//	'v' fleet           whether its reservations are strict: fleet, strict, by, set at
//	'h' fleet           what trust its agents need without approval: fleet, score, by, set at
//	't' hash            a token: hash, name, roles, fleet, agents, end, by, made at
//	's' name            a credential: name, origin, header, allow, fleet, agents, registered, prices, key, sealed (byte string), by, put at
//	'z' raft ID u64 BE  which calls of a node are recorded: raft ID, number
//	'S' day u32 BE, task, credential 0 agent   what calls took: day, credential, agent, fleet, task, calls, tokens in and out, money
//	'B' name            a budget: name, credential, fleet, agent, each, the limit of each meter, by, put at
//	'j' budget 0 agent 0 meter   its shares: budget, agent, meter u8, window, drawn, count, and of each node raft ID, number, got, held, end
//	'e' name            an outlet: name, fleet, about, key, sealed (byte strings), by, put at, count, and of each shard number, record, offset, hash,
//	                    mark, tries, first of them at, lost, why
//	'D' name            a document: name, text (byte string), by, put at
//	'f' ID u64 BE fleet a pitfall: ID, fleet, tool, error, capability, by, last by, reports, at, last at, and of each fix text, by, reports
//	'g' fleet           who leads it: fleet, leader, term, since, end, ms, election, and of each candidate agent, trust, asked at, ms;
//	                    without a fleet, what term others begin above
//	'a' agent ID        ID, manifest, capabilities, max tasks, state u8, reason, incarnation, registered at, updated at
//	'K' key hash        the cutoff of a request: key hash 16 bytes, cutoff, log index
//
// From format 3 on, rows 'g' and 'a' may end with revisions (as_of.go).
//
// Meta: versions (format.go), ledger time, records, last chain hash 32 bytes.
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

// Freeze returns what changed since the last Freeze.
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

// Thaw does nothing: all of it stays in memory.
func (c *Control) Thaw() {}

func (c *Control) appendMeta(dst []byte) []byte {
	dst = appendInt(c.journal.appendMetaVersion(dst), c.now)
	dst = appendUint(dst, c.journal.head.Seq)
	return append(dst, c.journal.head.Hash[:]...)
}

// row encodes a row; nil when what it is about is gone.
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

// Restore rebuilds the state from the checkpoint in Cold; nil meta: empty.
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

// restoreRow appends what a row is about to its list. Rows come in key order, so the
// lists are sorted.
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
		name = c.restoreAbout(key[0], &r)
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

// Summary is a digest of ledger time and the audit chain, and so of every
// decision that was ever recorded.
func (c *Control) Summary() uint64 { return hashBytes(ControlShard, c.appendMeta(nil)) }

// Changed is a digest of the rows that commands changed since the last call, or since
// the shard was restored. Replicas that ask at equal indexes, and were restored at equal
// indexes, get equal digests.
func (c *Control) Changed() uint64 {
	h := c.changes
	c.changes = 0
	return h
}

// noteChanged adds what a command changed to Changed.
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
