package spec

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// SetGrowth updates the shard counts from the local control replica.
func (l *Limits) SetGrowth(g control.Growth) {
	if len(g.Generations) == 0 {
		g.Generations = ledger.Generations{l.FoundingShards - 1}
	}
	l.growth.Store(&g)
}

// Growth returns the last argument of SetGrowth. Callers must not modify it.
func (l *Limits) Growth() *control.Growth { return l.growth.Load() }

// Shards returns the number of shards, including the control shard. It can rise between two calls. Every member knows
// of a shard before the first task enters it, so a loop up to this number misses no acknowledged task.
func (l *Limits) Shards() uint32 { return 1 + l.Growth().Generations.TaskShards() }

// OpenTaskShards returns the number of task shards that take tasks without an idempotency key.
func (l *Limits) OpenTaskShards() uint32 {
	g := l.Growth()
	if g.Step == control.GrowthAnnounce {
		return g.Generations[len(g.Generations)-2]
	}
	return g.Generations.TaskShards()
}

// HomeShard returns the task shard that stores named state, such as a limit or a mailbox. Growth does not change it.
func (l *Limits) HomeShard(fleet, name string) uint32 {
	return ledger.HashShard(fleet, name, l.FoundingShards-1)
}

// KeylessShard returns the shard for a new task without an idempotency key. That is the shard whose leader knows its
// preferred agent: that of its affinity key, or else that of its parent. Other tasks go to fallback.
func (l *Limits) KeylessShard(s *task.Spec, fallback uint32) uint32 {
	switch parent := s.Parent.Shard(); {
	case s.Affinity != "":
		return ledger.HashShard(s.Fleet, s.Affinity, l.OpenTaskShards())
	case parent == ControlShard:
	case parent <= l.OpenTaskShards():
		return parent
	case fallback == ControlShard: // a child, whose parent has entered a new shard by its key
		return parent
	}
	return fallback
}
