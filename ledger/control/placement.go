package control

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// planner distributes shards across members with as few moves as possible. It moves a voter only to
// vacate an ineligible node, to obey a placementRule or to balance load.
type planner struct {
	nodes []uint64 // nodes eligible for voters, ascending
	zones []string // zone per node
	load  []int    // task shard voters per node
	leads []int    // preferred leaderships per node
}

// replan recomputes the placement for the current members.
func (c *Control) replan() {
	p := planner{}
	var learners []uint64
	for _, m := range c.members.rows {
		if m.holdsReplicas() {
			p.nodes = append(p.nodes, m.RaftID)
			p.zones = append(p.zones, m.Zone)
		}
	}
	if len(p.nodes) == 0 || len(c.placements) == 0 {
		return
	}
	p.load, p.leads = make([]int, len(p.nodes)), make([]int, len(p.nodes))
	next := make([][]uint64, len(c.placements))
	placed := 0 // task shards
	for shardID := range c.placements {
		voters := c.placements[shardID].Voters
		if len(voters) > 0 {
			placed = shardID
		} else if placed > 1 && p.severalZones() { // a new shard reuses a replica set, so no further pair of failures stops one
			voters = c.placements[1+(shardID-1)%placed].Voters
		}
		next[shardID] = p.keep(voters, shardID != shard.ControlShard)
	}
	control, tasks := c.voterCounts(&p)
	var rules []placementRule
	if c.journal.Rules >= shard.Format4 {
		rules = p.rules(next, control, tasks)
	}
	p.enforce(next, rules)
	for shardID := range next {
		want, allows := tasks, anyNode
		if shardID == shard.ControlShard {
			want = control
		}
		if rules != nil {
			allows = rules[shardID]
		}
		next[shardID] = p.fill(next[shardID], want, shardID != shard.ControlShard, allows)
	}
	if rules == nil {
		p.level(next)
	} else {
		p.levelWithin(next, rules)
	}
	for shard := range next {
		p.lead(next[shard], c.placements[shard].Voters, len(next))
	}
	p.levelLeads(next)
	if rules != nil {
		p.levelLeadsWithin(next)
	}
	for _, m := range c.members.rows { // the remaining nodes are learners of the control shard
		if id := m.RaftID; !slices.Contains(next[shard.ControlShard], id) && m.State != MemberRemoving {
			learners = append(learners, id)
		}
	}
	for shardID := range next {
		old := &c.placements[shardID]
		want := Placement{Shard: uint32(shardID), Epoch: old.Epoch + 1, Voters: next[shardID]}
		if shardID == shard.ControlShard {
			want.Learners = learners
		}
		if old.Epoch > 0 && slices.Equal(old.Voters, want.Voters) && slices.Equal(old.Learners, want.Learners) {
			continue
		}
		*old = want
		c.touch(rowPlacement, shardRow(uint32(shardID)))
	}
}

// voterCounts returns the number of voters of the control shard and of a task shard.
func (c *Control) voterCounts(p *planner) (control, tasks int) {
	tasks = min(c.factor(), len(p.nodes))
	switch {
	case len(p.nodes) < controlFactor || c.journal.Rules < shard.Format2:
		return tasks, tasks
	case p.severalZones() && p.zoneShare(controlFactor) > controlFactor/2 && p.zoneShare(tasks) <= tasks/2:
		return tasks, tasks // more voters would give one zone a majority
	}
	return controlFactor, tasks
}

func (p *planner) at(id uint64) (int, bool) { return slices.BinarySearch(p.nodes, id) }

// keep returns the voters that are on eligible nodes.
func (p *planner) keep(voters []uint64, counts bool) []uint64 {
	var out []uint64
	for _, id := range voters {
		if i, ok := p.at(id); ok {
			out = append(out, id)
			if counts {
				p.load[i]++
			}
		}
	}
	return out
}

// fill adjusts a shard to want voters. It removes voters from the most loaded nodes or adds them to
// the least loaded.
func (p *planner) fill(voters []uint64, want int, counts bool, allows placementRule) []uint64 {
	for len(voters) > want {
		out := 0
		for k := range voters {
			if p.loadOf(voters[k]) >= p.loadOf(voters[out]) {
				out = k
			}
		}
		if i, _ := p.at(voters[out]); counts {
			p.load[i]--
		}
		voters = slices.Delete(voters, out, out+1)
	}
	for len(voters) < want {
		best := -1
		for i, id := range p.nodes {
			if !slices.Contains(voters, id) && (best < 0 || p.load[i] < p.load[best]) && allows(voters, i) {
				best = i
			}
		}
		voters = append(voters, p.nodes[best])
		if counts {
			p.load[best]++
		}
	}
	return voters
}

func (p *planner) loadOf(id uint64) int {
	i, _ := p.at(id)
	return p.load[i]
}

// level moves task shard voters from the most to the least loaded node until their loads differ by
// at most one. It terminates because each move lowers the sum of squared loads.
func (p *planner) level(next [][]uint64) {
	for {
		full, empty := extremes(p.load)
		if p.load[full]-p.load[empty] < 2 || !p.move(next, p.nodes[full], p.nodes[empty]) {
			return
		}
		p.load[full]--
		p.load[empty]++
	}
}

func (p *planner) move(next [][]uint64, from, to uint64) bool {
	for shardID := len(next) - 1; shardID > shard.ControlShard; shardID-- {
		if k := slices.Index(next[shardID], from); k >= 0 && !slices.Contains(next[shardID], to) {
			next[shardID][k] = to
			return true
		}
	}
	return false
}

// lead puts the preferred leader first and sorts the other voters. The previous leader is kept
// unless it leads too many shards. In that case the voter that leads the fewest replaces it.
func (p *planner) lead(voters, before []uint64, shards int) {
	slices.Sort(voters)
	fair := (shards + len(p.nodes) - 1) / len(p.nodes)
	best := 0
	for k := range voters {
		if p.leadsOf(voters[k]) < p.leadsOf(voters[best]) {
			best = k
		}
	}
	if len(before) > 0 {
		if k := slices.Index(voters, before[0]); k >= 0 && p.leadsOf(voters[k]) < fair {
			best = k
		}
	}
	i, _ := p.at(voters[best])
	p.leads[i]++
	putFirst(voters, best)
}

func putFirst(voters []uint64, k int) {
	first := voters[k]
	copy(voters[1:k+1], voters[:k])
	voters[0] = first
}

// levelLeads moves preferred leaderships from the node with the most to the node with the fewest,
// in shards where both are voters.
func (p *planner) levelLeads(next [][]uint64) {
	for {
		full, empty := extremes(p.leads)
		if p.leads[full]-p.leads[empty] < 2 {
			return
		}
		shard := slices.IndexFunc(next, func(v []uint64) bool { return v[0] == p.nodes[full] && slices.Contains(v, p.nodes[empty]) })
		if shard < 0 {
			return
		}
		putFirst(next[shard], slices.Index(next[shard], p.nodes[empty]))
		p.leads[full]--
		p.leads[empty]++
	}
}

// extremes returns the indexes of the first maximum and the first minimum.
func extremes(counts []int) (most, least int) {
	for i := range counts {
		if counts[i] > counts[most] {
			most = i
		}
		if counts[i] < counts[least] {
			least = i
		}
	}
	return most, least
}

func (p *planner) leadsOf(id uint64) int {
	i, _ := p.at(id)
	return p.leads[i]
}

// MaxReplicationFactor is the alternative to the default, [ReplicationFactor].
const MaxReplicationFactor = 5

// clusterSettings is the only row of its table. A restore keeps it.
type clusterSettings struct {
	factor     uint8 // 0 until it is set
	firstToken bool  // a FirstTokenPut has been applied
}

func (*clusterSettings) key() string { return "" }
func (s *clusterSettings) append(dst []byte) []byte {
	return wire.AppendBool(append(dst, s.factor), s.firstToken)
}
func (s *clusterSettings) read(r *wire.Reader) { s.factor, s.firstToken = r.U8(), r.Bool() }

// ReplicationSet sets the number of voters per shard to 3 or 5.
type ReplicationSet struct {
	Factor uint8
	By     string
}

// Replication returns the number of voters per shard, given enough nodes, and whether it was set explicitly.
func (c *Control) Replication() (factor int, set bool) {
	if s, _ := c.settings.value(""); s.factor != 0 {
		return int(s.factor), true
	}
	return ReplicationFactor, false
}

func (c *Control) factor() int {
	factor, _ := c.Replication()
	return factor
}

func (c *Control) replicationSet(x *ReplicationSet) shard.Outcome {
	s, _ := c.settings.value("")
	from, to := c.factor(), int(x.Factor)
	switch {
	case to != ReplicationFactor && to != MaxReplicationFactor || len(x.By) > wire.MaxNameBytes:
		return invalidf("the replication factor must be %d or %d, and the caller name must not exceed %d bytes", ReplicationFactor, MaxReplicationFactor, wire.MaxNameBytes)
	case s.factor == x.Factor:
		return shard.Outcome{Replayed: true}
	case to > from && c.active(0) < to:
		return c.rejectAndRecord(shard.VerbReplicationSet, "the cluster", x.By, shard.LastMembers, "replication factor %d needs %d full members, but the cluster has %d", to, to, c.active(0))
	}
	s.factor = x.Factor
	c.settings.put(&s)
	c.replan()
	c.record(shard.Record{Verb: shard.VerbReplicationSet, Actor: x.By, Detail: fmt.Sprintf("replication factor %d to %d", from, to)})
	return shard.Outcome{}
}

// Forecast returns the number of task shards that a new node will hold, and whether it will vote in the
// control shard. It assumes that the joining and the other admitted nodes become full members first.
func (c *Control) Forecast(nodeID string) (taskShards int, votes bool) {
	return c.ForecastGrown(nodeID, 0)
}

// ForecastGrown is like [Control.Forecast], for a cluster that then grows to a number of task shards.
func (c *Control) ForecastGrown(nodeID string, grown uint32) (taskShards int, votes bool) {
	d := c.Clone()
	activate := func(m Member) {
		m.State = MemberActive
		d.members.put(&m)
		d.replan()
	}
	for _, m := range c.Members() {
		if m.State == MemberJoining {
			activate(m)
		}
	}
	id := uint64(1) << 63 // above every real raft ID
	for _, v := range c.Invites() {
		if v.NodeID != nodeID {
			activate(Member{RaftID: id})
			id++
		}
	}
	activate(Member{RaftID: id})
	d.placeShards(grown)
	for _, p := range d.placements {
		switch {
		case !slices.Contains(p.Voters, id):
		case p.Shard == shard.ControlShard:
			votes = true
		default:
			taskShards++
		}
	}
	return taskShards, votes
}
