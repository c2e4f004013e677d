package control

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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
//	'r' fleet           task retention: fleet, task ms, key ms, by, set at; since format 6 optionally dead letter ms
//	'l' fleet           audit retention: fleet, ms, drop, by, set at
//	'w'                 key rotations: [from, to, old certificate, cross certificate, stage u8, by, since]
//	'd' agent ID        identity: agent, key and old key (32 bytes each), old until, status u8, reason, about, expiry, by,
//	                    created at, changed at
//	'u' agent ID        permit: agent, [capability], by, set at
//	'C' agent ID        certificate: agent, tier u8, model, key, capability digest and report digest (32 bytes each), passed,
//	                    by, cluster (16 bytes), record, issued at, expiry, revocation reason; since format 3 optionally the
//	                    tested and registered versions, [capability, eval set, correct, cases, score, tier u8, passed, expiry]
//	'N' fleet           tier requirements: fleet, [capability, tier u8], only agent, expiry, by, set at; since format 3
//	                    optionally [eval set, score]
//	'o' agent ID        ratings: agent, [from, rating, claims, created at]
//	'v' fleet           reservation policy: fleet, flags u8, by, set at
//	'h' fleet           autonomy policy: fleet, score, by, set at; since format 3 optionally the minimum evidence
//	't' hash            token: hash, name, [role], fleet, [agent], expiry, by, created at
//	's' name            credential: name, origin, header, [allow], fleet, [agent], registered, [price], CA, key,
//	                    ciphertext (byte string), by, updated at
//	'z' raft ID u64 BE  last call batch: raft ID, number
//	'S' day u32 BE, task, credential 0 agent
//	                    usage: day, credential, agent, fleet, task, calls, tokens in, tokens out, cost
//	'B' name            budget: name, credential, fleet, agent, each, one limit per meter, by, updated at;
//	                    with an extension: task, one limit per further meter; since format 9 optionally each customer
//	'A' budget 0 meter, agent or task
//	                    account: budget, meter u8, agent or task, window, spent, lost, updated at,
//	                    [raft ID, held, wanted, queued since, updated at]
//	'I' budget 0 meter 0 customer
//	                    customer's account: like 'A', then first used at
//	'V' budget 0 customer
//	                    override: key, [meter u8, amount], by, updated at
//	'H' ID u64 BE        charge: ID, pending path, [budget, meter u8, agent or task], call; since format 9 optionally its customer
//	'j' budget 0 agent 0 meter
//	                    share: budget, agent, meter u8, window, drawn, [raft ID, number, granted, held, expiry]
//	'e' name            outlet: name, fleet, about, key, ciphertext (byte string), by, updated at,
//	                    [shard, record, offset, hash, mark, failures, first failure at, lost, last error]
//	'E' outlet 0 shard u64 BE, record u64 BE
//	                    undelivered event: outlet, shard, record, offset, previous hash, log index, verb, task, fleet,
//	                    dead, round, failures, first failure at, next attempt at, last error
//	'D' name            document: name, text (byte string), by, updated at
//	'f' ID u64 BE fleet pitfall: ID, fleet, tool, error, capability, by, last by, reports, created at, last at, [fix, by, reports]
//	'g' fleet           leadership: fleet, leader, term, since, expiry, ms, election at, [agent, trust, asked at, ms];
//	                    the row with an empty fleet holds the term floor for new fleets
//	'a' agent ID        agent: ID, manifest, capabilities, max tasks, state u8, reason, incarnation, registered at, updated at
//	'J' end u64 BE      skipped time: from, to
//	'K' key hash        request cutoff: key hash (16 bytes), cutoff, log index
//	'R' kind 0 fleet 0 name
//	                    resource: kind, fleet, name, revision, JSON, key, ciphertext, by, updated at, request
//	'T' agent ID        tally: agent, completed, failed, lost, passed, refused, wrong, up ms, watched ms, [day, score],
//	                    [capability, version, good, bad, first at, faded at, [ms after the previous, bad]], left at, owner
//	'U'                 tally log: since, [log index], imported at
//	'O' table u8, name  fleet-managed credential or budget: key, fleet
//	'P' table u8, key    ownership: key, writer (name, token, fleet, level u8, [creator]), level u8
//	'X' fleet           purged fleet: fleet, purged at, number of purges, revision, [last record]
//
// Since format 3, rows 'g' and 'a' may end with revisions (see journal.revision), and the rows '$' and '#'
// (see costs.go) take over from 'S'.
//
// The metadata holds the versions (see ledger/shard/format.go), ledger time, record count and chain hash (32 bytes).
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
	rowOwner       = 'W'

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
	rowAccount    = 'A'
	rowOutlet     = 'e'
	rowDocument   = 'D'
	rowCutoff     = 'K'
	rowSkipped    = 'J'
	rowResource   = 'R'
	rowTally      = 'T'
	rowTallyLog   = 'U'
	rowManager    = 'O'
)

// reset empties the state. The order of the tables is that of Digest, which replicas compare: append
// new tables at the end.
func (c *Control) reset(cold shard.Cold, appendRecord func([]byte)) {
	*c = Control{cold: cold, journal: journal.New(shard.ControlShard, appendRecord), costs: costStore{maxRows: MaxCostRows, maxCustomerRows: MaxCustomerCostRows}}
	removed := hashedBy(&c.removed, initTable(&c.removed, c, rowRemoved, unlimited), (*removedID).hash)
	removed.restore = c.restoreRemoved
	c.tables = []tableCodec{
		{rowCluster, c.clusterRow, c.restoreCluster, c.clusterDigest, nil},
		initTable(&c.nodes, c, rowNode, unlimited),
		initTable(&c.keys, c, rowKey, maxNodeKeys),
		removed,
		initTable(&c.agents, c, rowAgent, unlimited),
		initTable(&c.pitfalls, c, rowPitfall, MaxPitfalls),
		initTable(&c.leaderships, c, rowLeadership, MaxLedFleets),
		initTable(&c.credentials, c, rowCredential, MaxCredentials),
		initTable(&c.outlets, c, rowOutlet, unlimited),
		initTable(&c.documents, c, rowDocument, unlimited),
		hashedBy(&c.callCounts, initTable(&c.callCounts, c, rowCalls, unlimited), (*callCount).hash),
		initTable(&c.spends, c, rowSpend, unlimited),
		initTable(&c.budgets, c, rowBudget, MaxBudgets),
		initTable(&c.shares, c, rowShare, maxShares),
		initTable(&c.certificates, c, rowCertificate, MaxCertificates),
		initTable(&c.demands, c, rowDemands, MaxRetentionFleets),
		initTable(&c.cutoffs, c, rowCutoff, unlimited),
		initTable(&c.retentions, c, rowRetention, MaxRetentionFleets),
		initTable(&c.recordRetentions, c, rowRecords, MaxRetentionFleets),
		initTable(&c.strictness, c, rowStrictness, MaxRetentionFleets),
		initTable(&c.autonomies, c, rowAutonomy, MaxRetentionFleets),
		initTable(&c.members, c, rowMember, unlimited),
		initTable(&c.invites, c, rowInvite, maxInvites),
		{rowPlacement, c.placementRow, c.restorePlacement, c.placementDigest, nil},
		hashedBy(&c.retired, initTable(&c.retired, c, rowRetired, unlimited), (*RemovedNode).hash),
		initTable(&c.packs, c, rowPack, MaxPacks),
		initTable(&c.bindings, c, rowBinding, MaxBoundFleets),
		initTable(&c.tokens, c, rowToken, MaxTokens),
		initTable(&c.identities, c, rowIdentity, MaxIdentities),
		initTable(&c.permits, c, rowPermit, MaxPermits),
		initTable(&c.opinions, c, rowOpinions, unlimited),
		initTable(&c.rekeys, c, rowRekeys, unlimited),
		initTable(&c.resources, c, rowResource, unlimited),
		initTable(&c.tallies, c, rowTally, MaxTallies),
		initTable(&c.tallyLog, c, rowTallyLog, unlimited),
		initTable(&c.managers, c, rowManager, unlimited),
		initTable(&c.owners, c, rowOwner, MaxAgentOwners),
		initTable(&c.skipped, c, rowSkipped, unlimited),
		initTable(&c.settings, c, rowSettings, unlimited),
		initTable(&c.accounts, c, rowAccount, unlimited),
		initTable(&c.undelivered, c, rowUndelivered, unlimited),
		initTable(&c.costIndex, c, rowCostIndex, unlimited),
		initTable(&c.ownerships, c, rowOwnership, unlimited),
		initTable(&c.growth, c, rowGrowth, unlimited),
		initTable(&c.charges, c, rowCharge, MaxCharges),
		initTable(&c.purgedFleets, c, rowPurgedFleet, unlimited),
		c.customerAccounts.attach(c, rowCustomerAccount, TableAccounts, func() customerRow { return new(Account) }),
		c.overrides.attach(c, rowOverride, TableBudgets, func() customerRow { return new(Override) }),
	}
	c.contended = map[string]*Account{}
	c.fleetless = map[FleetlessCaller]int64{}
	c.pitfalls.compare = comparePitfallKeys
}

// table returns the table with the given prefix, or nil.
func (c *Control) table(prefix byte) *tableCodec {
	for i := range c.tables {
		if c.tables[i].prefix == prefix {
			return &c.tables[i]
		}
	}
	return nil
}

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

// Freeze returns the changes since the last Freeze; see task.Tasks.Freeze.
func (c *Control) Freeze() (puts []shard.KV, deletes [][]byte, meta []byte) {
	slices.SortFunc(c.dirty, func(a, b rowName) int {
		return cmp.Or(cmp.Compare(a.prefix, b.prefix), strings.Compare(a.name, b.name))
	})
	for _, d := range slices.Compact(c.dirty) {
		key := append([]byte{d.prefix}, d.name...)
		if value := c.row(d); value != nil {
			puts = append(puts, shard.KV{key, value})
		} else {
			deletes = append(deletes, key)
		}
	}
	c.dirty, c.purged = c.dirty[:0], nil
	puts, deletes = c.freezeCosts(puts, deletes)
	return puts, deletes, c.appendMeta(nil)
}

// Thaw releases the frozen cost rows, which are now readable from the checkpoint.
func (c *Control) Thaw() { c.costs.frozen = nil }

func (c *Control) appendMeta(dst []byte) []byte {
	dst = wire.AppendInt(c.journal.AppendMetaVersion(dst), c.now)
	dst = wire.AppendUint(dst, c.journal.Head.Seq)
	return append(dst, c.journal.Head.Hash[:]...)
}

// row encodes a row, or returns nil if its object was deleted.
func (c *Control) row(d rowName) []byte {
	return c.table(d.prefix).row(d.name, []byte{wire.RowVersion})
}

func (c *Control) clusterRow(_ string, dst []byte) []byte {
	return wire.AppendUint(wire.AppendString(append(dst, c.cluster.ID[:]...), c.cluster.Name), uint64(c.cluster.Shards))
}

func (c *Control) restoreCluster(_ string, r *wire.Reader) string {
	r.Fixed(c.cluster.ID[:])
	c.cluster.Name, c.cluster.Shards = r.Str(), r.Uint32()
	return ""
}

func (c *Control) clusterDigest(h uint64) uint64 {
	h = wire.HashBytes(h, c.row(rowName{prefix: rowCluster}))
	return wire.Mix(wire.Mix(wire.Mix(h, uint64(len(c.nodes.rows))), uint64(len(c.removed.rows))), uint64(len(c.agents.rows)))
}

// removedID is a permanently removed raft ID. Its row has only a key.
type removedID struct{ id uint64 }

func (x *removedID) key() string            { return raftName(x.id) }
func (*removedID) append(dst []byte) []byte { return dst }
func (*removedID) read(*wire.Reader)        {}
func (x *removedID) hash(h uint64) uint64   { return wire.Mix(h, x.id) }

func (c *Control) restoreRemoved(key string, r *wire.Reader) string {
	if len(key) != 8 {
		r.Fail("not a raft ID")
		return ""
	}
	c.removed.set(&removedID{binary.BigEndian.Uint64([]byte(key))})
	return key
}

func (n *nodeRow) key() string { return raftName(n.RaftID) }

func (a *Agent) key() string { return a.ID }

func (a *Agent) append(dst []byte) []byte {
	dst = wire.AppendBytes(wire.AppendString(dst, a.ID), a.Manifest)
	dst = wire.AppendUint(appendCapabilities(dst, a.Capabilities), uint64(a.MaxTasks))
	dst = wire.AppendString(append(dst, uint8(a.State)), a.Reason)
	dst = wire.AppendUint(dst, a.Incarnation)
	dst = wire.AppendInt(wire.AppendInt(dst, a.RegisteredMillis), a.UpdatedMillis)
	return wire.AppendRevision(appendContact(dst, a.ContactMillis), a.revision)
}

func (a *Agent) read(r *wire.Reader) {
	a.ID, a.Manifest = r.Str(), r.Bytes()
	a.Membership = membershipOf(a.Manifest)
	a.Capabilities, a.MaxTasks = readCapabilities(r), r.Uint32()
	a.State, a.Reason, a.Incarnation = AgentStatus(r.U8()), r.Str(), r.Uint()
	a.RegisteredMillis, a.UpdatedMillis = r.Int(), r.Int()
	a.ContactMillis = readContact(r)
	a.revision = wire.ReadRevision(r)
	if a.State < AgentHealthy || a.State > AgentOffline {
		r.Fail("unknown agent state")
	}
}

// Restore rebuilds the state from the checkpoint in Cold. A nil meta gives an empty state.
func (c *Control) Restore(meta []byte) error {
	c.reset(c.cold, c.journal.Sink)
	if meta == nil {
		return nil
	}
	r := wire.NewReader(meta)
	formats := journal.ReadMetaVersion(&r)
	var h shard.Head
	c.now, h.Seq = r.Int(), r.Uint()
	r.Fixed(h.Hash[:])
	err := r.End()
	if err == nil {
		var bad error
		restore := func(key, value []byte) bool {
			bad = c.restoreRow(key, value)
			return bad == nil
		}
		if err = c.cold.Scan([]byte{0}, []byte{rowCost}, restore); err == nil && bad == nil { // cost rows stay on disk
			err = c.cold.Scan([]byte{rowCost + 1}, nil, restore)
		}
		err = cmp.Or(err, bad)
	}
	if err != nil {
		c.reset(c.cold, c.journal.Sink)
		return fmt.Errorf("ledger: control shard: checkpoint: %w", err)
	}
	for _, p := range c.pitfalls.rows {
		c.pitfallBytes += p.size()
	}
	for x := range c.customerAccounts.all {
		c.noteContention(x.(*Account))
	}
	c.journal.Restore(formats, h)
	return nil
}

// restoreRow decodes a row into its table.
func (c *Control) restoreRow(key, value []byte) error {
	r := wire.NewReader(value)
	if v := r.U8(); r.Err == nil && v != wire.RowVersion {
		r.Fail(fmt.Sprintf("row version %d is not known", v))
	}
	if t, name := c.table(key[0]), string(key[1:]); t == nil {
		r.Fail("not a row of the control shard")
	} else if t.restore(name, &r) != name {
		r.Fail("the key does not match the value")
	}
	if err := r.End(); err != nil {
		return fmt.Errorf("row %q: %w", key, err)
	}
	return nil
}

// Summary returns a digest of the ledger time and the audit chain, which covers every recorded
// decision.
func (c *Control) Summary() uint64 { return wire.HashBytes(shard.ControlShard, c.appendMeta(nil)) }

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
		c.changes = wire.HashBytes(wire.Mix(c.changes, uint64(d.prefix)), []byte(d.name))
		c.changes = wire.HashBytes(c.changes, c.row(d))
	}
	c.changed = c.changed[:0]
}

// Digest hashes the state. Replicas that have applied the same log have equal digests.
func (c *Control) Digest() uint64 {
	h := c.Summary()
	for i := range c.tables {
		h = c.tables[i].digest(h)
	}
	return h
}

// skippedRow stores a SkippedTime.
type skippedRow shard.SkippedTime

func (s *skippedRow) key() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(s.ToMillis)))
}

func (s *skippedRow) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendInt(dst, s.FromMillis), s.ToMillis)
}

func (s *skippedRow) read(r *wire.Reader) { s.FromMillis, s.ToMillis = r.Int(), r.Int() }
