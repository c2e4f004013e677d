package sim

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// In the growth model, each restore starts a verification period, and no verifier ever answers. A new effect must be
// unknown exactly while its shard's period lasts. An effect that a restore has found stays unknown.

// verifiedEffect is an effect with a verifier.
type verifiedEffect struct {
	id       ledger.TaskID
	restored bool
}

// startPeriod tells a restored shard of its loss, and then repeats the command that ended its previous period.
func (m *growthModel) startPeriod(g *growthShard) {
	stale := &task.EndVerificationPeriod{LostUntilMillis: g.leader.Fence().LostUntilMillis, By: "admin"}
	g.commit(&ledger.ClusterRestored{ClusterID: [16]byte{1}, From: [16]byte{2}, Name: "sim", Shards: 1 + m.generations.TaskShards(),
		Members: []ledger.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: uint64(m.now+1) << task.EpochTermShift})
	g.commit(task.StartVerificationPeriod())
	g.commit(stale)
	g.verifying = true
}

// markEffectsRestored follows a restore.
func (m *growthModel) markEffectsRestored() {
	m.effects = slices.DeleteFunc(m.effects, func(e verifiedEffect) bool { return !m.holds(e.id) })
	for i := range m.effects {
		m.effects[i].restored = true
	}
}

// exercisePeriod declares an effect or ends one shard's period, and checks all effects.
func (m *growthModel) exercisePeriod() {
	key := fmt.Sprint("effect-", m.now)
	id := ledger.NewTaskID(m.route(key), 1, uint64(m.now))
	g := m.groups[id.Shard()]
	effect := &task.Declare{ID: id, Terms: task.Terms{Verify: task.Hook{Action: "verify", Target: "t"}},
		Spec: task.Spec{Fleet: growthFleet, Action: "pay", Target: "t", Key: key, LeaseMillis: 1000, Guarantee: ledger.ExactlyOnce}}
	if m.chance(3) {
		m.tracef("end the verification period of shard %d", id.Shard())
		g.commit(&task.EndVerificationPeriod{LostUntilMillis: g.leader.Fence().LostUntilMillis, By: "admin"})
		g.verifying = false
	} else if g.commit(effect).Code == ledger.OK {
		m.effects = append(m.effects, verifiedEffect{id: id})
	}
	for _, e := range m.effects {
		g := m.groups[e.id.Shard()]
		want := ledger.StateReady
		if e.restored || g.verifying {
			want = ledger.StateUnknown
		}
		m.checks.Checked(ruleVerificationPeriod)
		if t, _, _ := g.leader.Peek(e.id); t.State != want {
			m.failf("effect %s (restored: %v) in shard %d is %s, want %s", e.id, e.restored, e.id.Shard(), t.State, want)
		}
	}
}
