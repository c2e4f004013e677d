package ledger

import (
	"fmt"
	"slices"
)

// Since Format3.
const (
	kindReplicationSet kind = 76
	kindNodeReplace    kind = 77
	kindNodeReadmit    kind = 78
	kindFirstTokenPut  kind = 79
)

// MaxReplicationFactor is the alternative to the default, [ReplicationFactor].
const MaxReplicationFactor = 5

// clusterSettings is the only row of its table. A restore keeps it.
type clusterSettings struct {
	factor     uint8 // 0 until it is set
	firstToken bool  // a FirstTokenPut has been applied
}

func (*clusterSettings) key() string { return "" }
func (s *clusterSettings) append(dst []byte) []byte {
	return appendBool(append(dst, s.factor), s.firstToken)
}
func (s *clusterSettings) read(r *reader) { s.factor, s.firstToken = r.u8(), r.bool() }

// ReplicationSet sets the number of voters per shard to 3 or 5.
type ReplicationSet struct {
	Factor uint8
	By     string
}

func (*ReplicationSet) kind() kind { return kindReplicationSet }

// Append implements Command.
func (c *ReplicationSet) Append(dst []byte) []byte {
	return appendString(append(appendHead(dst, kindReplicationSet), c.Factor), c.By)
}

func (c *ReplicationSet) read(r *reader) { c.Factor, c.By = r.u8(), r.string() }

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

func (c *Control) replicationSet(x *ReplicationSet) Outcome {
	s, _ := c.settings.value("")
	from, to := c.factor(), int(x.Factor)
	switch {
	case to != ReplicationFactor && to != MaxReplicationFactor || len(x.By) > maxNameBytes:
		return invalidf("the replication factor must be %d or %d, and the caller name must not exceed %d bytes", ReplicationFactor, MaxReplicationFactor, maxNameBytes)
	case s.factor == x.Factor:
		return Outcome{Replayed: true}
	case to > from && c.active(0) < to:
		return c.rejectAndRecord(VerbReplicationSet, "the cluster", x.By, LastMembers, "replication factor %d needs %d full members, but the cluster has %d", to, to, c.active(0))
	}
	s.factor = x.Factor
	c.settings.put(&s)
	c.replan()
	c.record(Record{Verb: VerbReplicationSet, Actor: x.By, Detail: fmt.Sprintf("replication factor %d to %d", from, to)})
	return Outcome{}
}

// Forecast returns the number of task shards that a new node will hold, and whether it will vote in the
// control shard. It assumes that the joining and the other admitted nodes become full members first.
func (c *Control) Forecast(nodeID string) (taskShards int, votes bool) {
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
	for _, p := range d.placements {
		switch {
		case !slices.Contains(p.Voters, id):
		case p.Shard == ControlShard:
			votes = true
		default:
			taskShards++
		}
	}
	return taskShards, votes
}
