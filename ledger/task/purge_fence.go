package task

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A duplicate of a [Spawn] is harmless only while its child or the child's tombstone exists. A fleet's purge deletes both at
// once, so a duplicate that a former leader has sent could create the child again, and repeat an effect. Before it deletes
// a task, the purge therefore fences the fleet in every shard. Invariants, since format 9:
//
//   - The fence applies to parents that are no newer than the fleet's newest task, so it spares a later fleet of that name.
//   - It applies to children that were requested before it, so it spares a workflow that is retried after an interrupted purge.
//   - A fenced Spawn is postponed, and not rejected. Its sender keeps the letter, whereas nobody repeats a duplicate. A
//     wrong clock can therefore delay a child, but cannot lose it.
//   - The fence lasts for the shortest retention of a task, which is as long as any other child outlives its Spawn.

// PurgeFenceMillis is how long a [FencePurge] lasts.
const PurgeFenceMillis = 60_000

// prefixPurgeFences starts the row that lists a shard's purge fences.
const prefixPurgeFences = 'U'

// FencePurge makes a shard answer [shard.NotDue] to each earlier [Spawn] that would create a child for a fleet's present tasks.
// Propose it when those have finished, and the shards have delivered their messages.
type FencePurge struct {
	Fleet        string
	NewestMillis int64 // the time in the ID of the fleet's newest task
}

type purgeFence struct {
	fleet        [16]byte // a hash, because the row outlives the fleet
	newestMillis int64
	untilMillis  int64
}

func fleetHash(fleet string) [16]byte { return wire.KeyHash([]byte(fleet), nil) }

func (t *Tasks) fencePurge(c *FencePurge) shard.Outcome {
	if c.Fleet == "" || len(c.Fleet) > wire.MaxNameBytes {
		return invalid("the fleet is missing, or its name is too long")
	}
	fence := purgeFence{fleetHash(c.Fleet), c.NewestMillis, t.now + PurgeFenceMillis}
	t.purgeFences = slices.DeleteFunc(t.purgeFences, func(f purgeFence) bool { return f.untilMillis <= t.now })
	if i := slices.IndexFunc(t.purgeFences, func(f purgeFence) bool { return f.fleet == fence.fleet }); i >= 0 {
		fence.newestMillis = max(fence.newestMillis, t.purgeFences[i].newestMillis) // an earlier round has deleted newer tasks
		t.purgeFences[i] = fence
	} else {
		t.purgeFences = append(t.purgeFences, fence)
	}
	var row []byte
	for _, f := range t.purgeFences {
		row = wire.AppendInt(wire.AppendInt(append(row, f.fleet[:]...), f.newestMillis), f.untilMillis)
	}
	t.store.put(payloadKey{prefixPurgeFences}, row)
	return shard.Outcome{}
}

func (t *Tasks) loadPurgeFences() error {
	row, err := t.store.get(payloadKey{prefixPurgeFences})
	r := wire.NewReader(row)
	for r.Err == nil && len(r.Rest()) > 0 {
		var f purgeFence
		r.Fixed(f.fleet[:])
		f.newestMillis, f.untilMillis = r.Int(), r.Int()
		t.purgeFences = append(t.purgeFences, f)
	}
	return cmp.Or(err, r.End())
}

// receiveSpawn applies a Spawn from another shard.
func (t *Tasks) receiveSpawn(c *Spawn) shard.Outcome {
	if slices.ContainsFunc(t.purgeFences, func(f purgeFence) bool { return t.now < f.untilMillis && f.covers(c) }) {
		return shard.Outcome{Code: shard.NotDue, ID: c.Parent, Detail: "the message predates a purge of the child's fleet"}
	}
	return t.spawn(c)
}

func (f purgeFence) covers(c *Spawn) bool {
	if c.Parent.Millis() > f.newestMillis {
		return false
	}
	isEarlierChild := func(id shard.TaskID, s *Spec) bool {
		return id.Millis() <= max(f.newestMillis, f.untilMillis-PurgeFenceMillis) && fleetHash(s.Fleet) == f.fleet
	}
	switch child, _ := DecodeCommand(c.Task); child := child.(type) {
	case *Submit:
		return isEarlierChild(child.ID, &child.Spec)
	case *Declare:
		return isEarlierChild(child.ID, &child.Spec)
	}
	return false
}
