package control

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// rowGrowth is the only row of its table: [generation], target, step u8, limit, [[founder]].
const rowGrowth = 'G'

// GrowthStep is a step of adding task shards. The values are part of the encoding.
type GrowthStep uint8

// The steps, in order.
const (
	GrowthPlace    GrowthStep = iota + 1 // the new shards are placed, but no request uses them
	GrowthAnnounce                       // they have leaders, and reads include them
	GrowthOpen                           // the old shards are fenced, and tasks without a key use the new ones
)

var growthStepNames = []string{"", "placed", "announced", "open"}

// Growth describes the task shards that were added after the bootstrap. Callers must not modify its slices.
type Growth struct {
	Generations shard.Generations // the announced ones
	Target      uint32            // the number of task shards of the latest growth
	Step        GrowthStep        // its latest step
	Limit       uint32            // see GrowthLimit; 0 until it is set
	Founders    [][]uint64        // the first voters, by shard; none if they are the cluster's founders
}

// InProgress reports whether a growth has begun and not finished.
func (g *Growth) InProgress() bool { return g.Step == GrowthPlace || g.Step == GrowthAnnounce }

// Most returns the number of task shards beyond which the cluster does not grow.
func (g *Growth) Most() uint32 { return cmp.Or(g.Limit, shard.MaxTaskShards) }

// Planned returns the generations including one that is not announced yet.
func (g *Growth) Planned() shard.Generations {
	if g.Step != GrowthPlace {
		return g.Generations
	}
	return append(slices.Clone(g.Generations), g.Target)
}

func (*Growth) key() string { return "" }

func (g *Growth) append(dst []byte) []byte {
	dst = append(wire.AppendUint(wire.AppendUint32s(dst, g.Generations), uint64(g.Target)), uint8(g.Step))
	dst = wire.AppendUint(wire.AppendUint(dst, uint64(g.Limit)), uint64(len(g.Founders)))
	for _, ids := range g.Founders {
		dst = appendRaftIDs(dst, ids)
	}
	return dst
}

func (g *Growth) read(r *wire.Reader) {
	*g = Growth{wire.ReadUint32s(r), r.Uint32(), GrowthStep(r.U8()), r.Uint32(), nil}
	for range r.Count(1) {
		g.Founders = append(g.Founders, readRaftIDs(r))
	}
}

// Growth returns the state of growth. It has no generation until the cluster is initialized.
func (c *Control) Growth() Growth {
	g, _ := c.growth.value("")
	if len(g.Generations) == 0 && c.cluster.Shards > 1 {
		g.Generations = shard.Generations{c.cluster.Shards - 1}
	}
	return g
}

// Grow takes one step toward a larger number of task shards. A repeated or late step has no effect.
type Grow struct {
	TaskShards uint32
	Step       GrowthStep
}

func (c *Control) grow(x *Grow) shard.Outcome {
	g := c.Growth()
	begins := !g.InProgress() && x.Step == GrowthPlace && x.TaskShards <= g.Most() && c.active(0) > c.factor() &&
		shard.Generations{g.Generations.TaskShards(), x.TaskShards}.Valid()
	continues := g.InProgress() && x.TaskShards == g.Target && x.Step == g.Step+1
	if !begins && !continues {
		return shard.Outcome{Code: shard.NotDue, Detail: "the step does not follow from the cluster's shards and members"}
	}
	switch x.Step {
	case GrowthPlace:
		old := len(c.placements)
		c.placeShards(x.TaskShards)
		founders := make([][]uint64, old)
		copy(founders, g.Founders)
		for _, p := range c.placements[old:] {
			founders = append(founders, slices.Clone(p.Voters))
		}
		g.Founders = founders
	case GrowthAnnounce:
		g.Generations = g.Planned()
		c.setShards(x.TaskShards + 1)
	}
	g.Target, g.Step = x.TaskShards, x.Step
	c.growth.put(&g)
	c.record(shard.Record{Verb: shard.VerbGrowth, Detail: fmt.Sprintf("%d task shards are %s", x.TaskShards, growthStepNames[x.Step])})
	return shard.Outcome{}
}

// placeShards adds placements until there are as many task shards.
func (c *Control) placeShards(taskShards uint32) {
	for shard := uint32(len(c.placements)); shard <= taskShards; shard++ {
		c.placements = append(c.placements, Placement{Shard: shard})
	}
	c.replan()
}

// setShards raises the number of shards, and extends the state that has an entry for each.
func (c *Control) setShards(shards uint32) {
	c.cluster.Shards = shards
	c.touch(rowCluster, "")
	if log, ok := c.tallyLog.value(""); ok && len(log.Upto) < int(shards) {
		log.Upto = slices.Concat(log.Upto, make([]uint64, int(shards)-len(log.Upto)))
		c.tallyLog.put(&log)
	}
}

// endGrowth follows a restore, which founds and fences all shards that its source has.
func (c *Control) endGrowth() {
	if g, ok := c.growth.value(""); ok {
		c.growth.put(&Growth{Generations: g.Generations.Within(c.cluster.Shards), Limit: g.Limit})
	}
}

// GrowthLimit sets the number of task shards beyond which no growth begins.
type GrowthLimit struct {
	TaskShards uint32
	By         string
}

func (c *Control) growthLimit(x *GrowthLimit) shard.Outcome {
	g := c.Growth()
	switch least := max(g.Planned().TaskShards(), 1); {
	case len(x.By) > wire.MaxNameBytes:
		return invalidf("the caller name exceeds %d bytes", wire.MaxNameBytes)
	case x.TaskShards < least || x.TaskShards > shard.MaxTaskShards:
		return invalidf("the maximum must be between the cluster's %d task shards and %d", least, shard.MaxTaskShards)
	case x.TaskShards == g.Limit:
		return shard.Outcome{Replayed: true}
	}
	g.Limit = x.TaskShards
	c.growth.put(&g)
	c.record(shard.Record{Verb: shard.VerbGrowth, Actor: x.By, Detail: fmt.Sprintf("at most %d task shards", x.TaskShards)})
	return shard.Outcome{}
}
