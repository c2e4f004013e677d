package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// The growth model runs real ledgers without raft, which the rest of the package covers. A shard is a log with a
// leader and a replica that lags. Requests are routed with stale generations, and are delayed and repeated, while the
// cluster grows twice, evicts tasks and is restored from copies of different ages.

const (
	growthFleet = "f"
	growthKeys  = 48
	growthSteps = 1500
)

var growthPlants = []Plant{PlantUnfencedTrusted, PlantTombstoneIgnored, PlantMovedSpawnRejected, PlantRestoreUnfenced}

type growthShard struct {
	log             [][]byte
	leader, replica *task.Tasks
	replicated      int
	backupFrom      int // the log's length at the latest announcement, which no backup overlaps

	startMillis int64 // the time before the first entry; each entry takes a millisecond
	verifying   bool  // in a verification period
}

// growthMessage is a command in transit.
type growthMessage struct {
	shard uint32
	cmd   ledger.Command
}

type growthModel struct {
	*sim
	generations ledger.Generations
	groups      []*growthShard // by shard; the parents of all children are in shard 0, which is not modelled
	transit     []growthMessage
	created     []*task.Declare      // without the tasks whose keys have expired
	unanswered  map[task.StepRef]int // the step at which each Spawn was sent
	effects     []verifiedEffect
}

// noRows is the checkpoint of a shard that writes none.
type noRows struct{}

func (noRows) Get([]byte) ([]byte, bool, error)                 { return nil, false, nil }
func (noRows) Scan(_, _ []byte, _ func(_, _ []byte) bool) error { return nil }

func (g *growthShard) applyAt(t *task.Tasks, position int) ledger.Outcome {
	o, _ := t.Apply(ledger.At{Index: uint64(position + 1), Term: 1, TimeMillis: g.startMillis + int64(position+1)}, g.log[position], nil)
	return o
}

func newGrowthShard(shard uint32, startMillis int64, log [][]byte) *growthShard {
	discard := func([]byte) {}
	g := &growthShard{log: log, startMillis: startMillis, leader: task.NewTasks(shard, noRows{}, discard), replica: task.NewTasks(shard, noRows{}, discard)}
	for i := range log {
		g.applyAt(g.leader, i)
	}
	return g
}

func (g *growthShard) commit(c ledger.Command) ledger.Outcome {
	g.log = append(g.log, c.Append(nil))
	return g.applyAt(g.leader, len(g.log)-1)
}

func (s *sim) runGrowth() {
	m := &growthModel{sim: s, groups: []*growthShard{nil}, unanswered: map[task.StepRef]int{}}
	m.announce(1 + s.rng.Uint32N(3))
	for range growthSteps {
		s.now++
		switch choice := s.rng.IntN(200); {
		case choice < 50:
			m.request()
		case choice < 55:
			m.exercisePeriod()
		case choice < 150:
			m.deliver()
		case choice < 170:
			m.evict()
		case choice < 195:
			g := m.groups[1+s.rng.IntN(len(m.groups)-1)]
			for ; g.replicated < len(g.log) && !s.chance(16); g.replicated++ {
				g.applyAt(g.replica, g.replicated)
			}
		case choice < 199:
			m.grow()
		default:
			m.restore()
		}
	}
	for len(m.transit) > 0 {
		m.deliver()
	}
	if len(m.unanswered) > 0 {
		s.failf("the child that was requested at step %d was never created", slices.Min(slices.Collect(maps.Values(m.unanswered))))
	}
}

// announce begins a generation.
func (m *growthModel) announce(taskShards uint32) {
	m.tracef("%d task shards", taskShards)
	m.generations = append(slices.Clone(m.generations), taskShards)
	old := uint32(len(m.groups) - 1)
	for shard := old + 1; shard <= taskShards; shard++ {
		g := newGrowthShard(shard, 0, nil)
		var fence task.Fence
		if old > 0 {
			parent := m.groups[1+(shard-1)%old]
			fence = parent.leader.Fence()
			g.startMillis = parent.leader.NowMillis()
			g.verifying = parent.verifying
		}
		fence.Generations = m.generations
		for _, c := range fence.InFormat(ledger.FormatNow) {
			g.commit(c) // a fence with one generation is rejected
		}
		m.groups = append(m.groups, g)
	}
	for _, g := range m.groups[1:] {
		g.backupFrom = len(g.log)
	}
}

// grow sends the next fence, or begins a generation once all shards are fenced.
func (m *growthModel) grow() {
	for shard := uint32(1); len(m.generations) > 1 && shard <= m.generations.TaskShards(); shard++ {
		if len(m.groups[shard].leader.Generations()) < len(m.generations) {
			m.transit = append(m.transit, growthMessage{shard, &task.Fence{Generations: m.generations}})
			return
		}
	}
	if len(m.generations) < 3 && m.chance(3) {
		m.announce(m.generations.TaskShards() << (1 + m.rng.IntN(2)))
	}
}

// route returns the shard for a key, as a node finds it that may have stale generations or get no response.
func (m *growthModel) route(key string) uint32 {
	known := m.generations
	if m.chance(4) {
		known = known[:1+m.rng.IntN(len(known))]
	}
	hash, _ := ledger.MovableKey(growthFleet, key)
	for shard := known.FirstOwner(growthFleet, key); ; {
		next, replica := known.NextOwner(shard, &hash), m.groups[shard].replica
		passes := replica.PassesOn(&hash)
		switch m.plant {
		case PlantUnfencedTrusted:
			passes = passes || !replica.MayHaveKey(growthFleet, key)
		case PlantTombstoneIgnored:
			_, found, _ := replica.PeekKey(growthFleet, key)
			passes = !found && replica.Generations().NextOwner(shard, &hash) != shard
		}
		if next == shard || !passes || m.chance(8) {
			return shard
		}
		shard = next
	}
}

// request sends a task with a key, directly or as a child.
func (m *growthModel) request() {
	key := fmt.Sprint(m.rng.IntN(growthKeys))
	id := ledger.NewTaskID(m.route(key), 1, uint64(m.now))
	var c ledger.Command = &task.Declare{ID: id,
		Spec: task.Spec{Fleet: growthFleet, Action: "sim", Target: "t", Key: key, LeaseMillis: 1000, Guarantee: ledger.AtLeastOnce}}
	if m.chance(3) {
		ref := task.StepRef{Parent: ledger.NewTaskID(0, 1, uint64(m.now)), Name: "child"}
		c = &task.Spawn{StepRef: ref, Task: c.Append(nil)}
		m.unanswered[ref] = m.now
	}
	m.transit = append(m.transit, growthMessage{id.Shard(), c})
}

// deliver applies one message, and sometimes leaves it to be applied again.
func (m *growthModel) deliver() {
	if len(m.transit) == 0 {
		return
	}
	i := m.rng.IntN(len(m.transit))
	g, c := m.groups[m.transit[i].shard], m.transit[i].cmd
	if !m.chance(4) {
		m.transit = slices.Delete(m.transit, i, i+1)
	}
	o := g.commit(c)
	m.tracef("%T: %v, task %s", c, o.Code, o.ID)
	if spawn, ok := c.(*task.Spawn); ok {
		c, _ = ledger.DecodeCommand(spawn.Task)
	}
	if task, ok := c.(*task.Declare); ok && m.holds(task.ID) && !o.Replayed {
		m.checkUnique(task)
	}
	for _, l := range g.leader.Outbox(math.MaxInt) {
		switch c, _ := ledger.DecodeCommand(l.Command); c := c.(type) {
		case *task.Spawn:
			if m.plant != PlantMovedSpawnRejected {
				m.transit = append(m.transit, growthMessage{l.Shard, c})
			}
		case *task.ChildReport:
			if !c.Child.IsZero() {
				delete(m.unanswered, c.StepRef)
			}
		}
		g.commit(&task.Ack{Seqs: []uint64{l.Seq}})
	}
}

// holds reports whether the shard that an ID names has the task or its tombstone.
func (m *growthModel) holds(id ledger.TaskID) bool {
	t := m.groups[id.Shard()].leader
	_, live, _ := t.Peek(id)
	_, evicted, _ := t.Tombstone(id)
	return live || evicted
}

// checkUnique checks that no other task has the key of a stored one.
func (m *growthModel) checkUnique(created *task.Declare) {
	i := slices.IndexFunc(m.created, func(x *task.Declare) bool { return x.Spec.Key == created.Spec.Key })
	if i < 0 {
		m.created = append(m.created, created)
		return
	}
	m.checks.Checked(ruleUniqueKey)
	if other := m.created[i].ID; other != created.ID {
		m.failf("key %s has task %s in shard %d and task %s in shard %d", created.Spec.Key, other, other.Shard(), created.ID, created.ID.Shard())
	}
}

// evict reduces a task to its tombstone, and sometimes lets that expire.
func (m *growthModel) evict() {
	if len(m.created) == 0 {
		return
	}
	id := m.created[m.rng.IntN(len(m.created))].ID
	g := m.groups[id.Shard()]
	g.commit(&task.Cancel{ID: id})
	g.commit(&task.EvictEffects{BeforeMillis: math.MaxInt64, Effects: []task.EvictedEffect{{ID: id}}})
	if m.chance(2) {
		g.commit(&task.ExpireTombstones{BeforeMillis: math.MaxInt64, IDs: []ledger.TaskID{id}})
	}
	m.forgetDeleted()
}

func (m *growthModel) forgetDeleted() {
	m.created = slices.DeleteFunc(m.created, func(x *task.Declare) bool { return !m.holds(x.ID) })
}

// restore replaces each shard by a copy from a different moment.
func (m *growthModel) restore() {
	m.tracef("restore")
	for shard := uint32(1); shard <= m.generations.TaskShards(); shard++ {
		old := m.groups[shard]
		g := newGrowthShard(shard, old.startMillis, old.log[:old.backupFrom+m.rng.IntN(len(old.log)-old.backupFrom+1)])
		if m.plant != PlantRestoreUnfenced {
			g.commit(&task.Fence{Generations: m.generations})
		}
		m.startPeriod(g)
		g.backupFrom = len(g.log)
		m.groups[shard] = g
	}
	m.markEffectsRestored()
	m.transit = nil
	clear(m.unanswered)
	m.forgetDeleted()
}
