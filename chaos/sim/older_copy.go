package sim

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/raftstore"
)

// This file simulates an operator restoring an old copy of a node's directory. The copy looks
// valid; only the log positions recorded by other nodes reveal that it is stale.

// positionReportInterval is the mean number of steps between a node's reports of its applied position.
const positionReportInterval = 20

// replicaID identifies one node's replica of a shard.
type replicaID struct {
	node  uint64
	shard uint32
}

// logPosition is the position of an applied entry.
type logPosition struct{ term, index uint64 }

func (a logPosition) before(b logPosition) bool {
	return a.term < b.term || a.term == b.term && a.index < b.index
}

func (l *logImage) end() logPosition {
	if len(l.entries) == 0 {
		return logPosition{l.truncatedTerm, l.truncated}
	}
	return logPosition{l.entries[len(l.entries)-1].GetTerm(), l.last()}
}

// reportPosition reports n's applied positions to the other nodes, which persist them.
func (s *sim) reportPosition(n *node) {
	for _, shard := range sorted(n.replicas) {
		r := n.replicas[shard]
		at := r.Standing()
		if n.disk.doubts[shard] != nil || at.Applied <= bootIndex {
			continue
		}
		for _, o := range s.nodes {
			if o == n || !o.up || s.net.cut[[2]uint64{n.id, o.id}] {
				continue
			}
			id, end := replicaID{n.id, shard}, logPosition{at.AppliedTerm, at.Applied}
			if !o.disk.reached[id].before(end) {
				continue
			}
			o.disk.reached[id] = end
			if other := o.replicas[shard]; other != nil {
				other.setPeerPosition(id, end)
			}
		}
	}
}

func (r *replica) setPeerPosition(id replicaID, end logPosition) {
	if r.n.disk.plant != PlantReachForgotten {
		r.Reached(id.node, end.term, end.index)
	}
}

// loadPeerPositions gives a starting replica its peers' persisted positions.
func (r *replica) loadPeerPositions() {
	for id, end := range r.n.disk.reached {
		if id.shard == r.shard {
			r.setPeerPosition(id, end)
		}
	}
}

// copy returns a copy of the disk's durable contents, or nil if a replica is in doubt.
func (d *disk) copy() *disk {
	if len(d.doubts) > 0 {
		return nil
	}
	c := *d
	c.durable, c.journals = map[uint32]*logImage{}, map[uint32]*journal{}
	for shard, l := range d.durable {
		c.durable[shard] = l.clone()
	}
	for shard, b := range d.journals {
		c.journals[shard] = &journal{slices.Clone(b.records[:b.durable]), b.durable}
	}
	c.states, c.tombstones, c.reached = maps.Clone(d.states), maps.Clone(d.tombstones), maps.Clone(d.reached)
	c.wal, c.past, c.doubts = nil, map[uint32][]*logImage{}, map[uint32]*loss{}
	return &c
}

// restoreOldDisk replaces a stopped node's disk with its older copy. It does so only if the cluster can
// detect that, which requires every other member to have recorded a later position for the node. As with
// log damage, only one node at a time may lose durable data.
func (s *sim) restoreOldDisk(n *node) {
	old := n.copied
	if old == nil || !slices.Equal(sorted(old.durable), sorted(n.disk.durable)) {
		return
	}
	for _, shard := range sorted(old.durable) {
		if !s.stableMembers(shard) || len(old.states[shard].conf.GetVoters()) < 2 || !slices.Equal(old.states[shard].conf.GetVoters(), n.disk.states[shard].conf.GetVoters()) || s.recovering(shard) {
			return
		}
		for _, o := range s.nodes {
			if o == n || o.disk.durable[shard] == nil {
				continue
			}
			if !old.durable[shard].end().before(o.disk.reached[replicaID{n.id, shard}]) {
				return
			}
			if r := o.replicas[shard]; r != nil && r.Standing().Role == raftstore.RoleLeader && r.Standing().Term < n.disk.durable[shard].term {
				return // a deposed leader would step down before a real restore finished
			}
		}
	}
	s.tracef("node %d's disk is replaced by an older copy", n.id)
	n.recordLogEnds()
	old.base = n.disk.base
	n.disk, n.copied = old, nil
	s.net.packets = slices.DeleteFunc(s.net.packets, func(p *packet) bool { return p.snap == nil && (p.to == n.id || p.from == n.id) })
	s.stats.Copies++
}
