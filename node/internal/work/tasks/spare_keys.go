package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// An SDK gives each task a random idempotency key, which binds it to a random shard, full or not. The node cannot move
// such a task: a repeated request would create a second one as soon as the key's shard has space again. Only the client
// knows that no attempt is in doubt. So the node offers a key of a shard with space, and the client decides.

// generatedKeyPrefix starts the keys that the SDKs generate.
const generatedKeyPrefix = "auto-"

// offerSpareKeys sets [api.Error.SpareKey] in the verdicts of generated keys that a full shard has rejected.
func (n *Tasks) offerSpareKeys(ctx context.Context, specs []api.TaskSpec, verdicts []api.SubmitVerdict) {
	if n.OpenTaskShards() == 1 {
		return
	}
	rejected := map[uint32][]int{}
	for i := range verdicts {
		e := verdicts[i].Error
		if !route.LacksSpace(e) || !strings.HasPrefix(specs[i].IdempotencyKey, generatedKeyPrefix) {
			continue
		}
		if id, err := ledger.ParseTaskID(e.Task); err == nil {
			n.full[id.Shard()].Store(new(time.Now()))
			rejected[id.Shard()] = append(rejected[id.Shard()], i)
		}
	}
	for full, indexes := range rejected {
		spare := n.anyShard()
		if !n.takesTasks(spare) || n.WaitCaughtUp(ctx, full) != nil {
			continue
		}
		generations := n.Growth().Generations.Within(1 + n.OpenTaskShards())
		for _, i := range indexes {
			fleet := cmp.Or(specs[i].FleetID, api.DefaultFleet)
			if n.replicaHasKey(full, fleet, specs[i].IdempotencyKey) { // a proxy repeated the request, and the replica lagged
				continue
			}
			e := *verdicts[i].Error
			e.SpareKey = generateKeyIn(generations, spare, fleet)
			verdicts[i].Error = &e
		}
	}
}

// takeSpareKeys acts as the client for the keys that this node has generated, which completed has and given lacks. It
// submits such tasks with their spare keys, and replaces their verdicts.
func (n *Tasks) takeSpareKeys(ctx context.Context, given, completed []api.TaskSpec, verdicts []api.SubmitVerdict) {
	for range n.OpenTaskShards() - 1 {
		var rekeyed []api.TaskSpec
		var indexes []int
		for i := range verdicts {
			if e := verdicts[i].Error; e != nil && e.SpareKey != "" && given[i].IdempotencyKey == "" {
				task := completed[i]
				task.IdempotencyKey = e.SpareKey
				rekeyed = append(rekeyed, task)
				indexes = append(indexes, i)
			}
		}
		if len(rekeyed) == 0 {
			return
		}
		again, _ := n.submitCompleted(ctx, rekeyed, nil) // after an error, the rejections stand
		for k, v := range again {
			verdicts[indexes[k]] = v
		}
	}
}

// replicaHasKey reports whether this node has a replica of a shard in which a key is in use or unreadable.
func (n *Tasks) replicaHasKey(shard uint32, fleet, key string) (has bool) {
	if m := n.TaskShard(shard); m != nil {
		m.View(func(t *ledger.Tasks) {
			_, found, err := t.PeekKey(fleet, key)
			has = found || err != nil
		})
	}
	return has
}

// generateKeyIn returns a random key whose last owner is shard. That takes one try per task shard on average.
func generateKeyIn(g ledger.Generations, shard uint32, fleet string) string {
	for shard <= g.TaskShards() {
		key := generatedKeyPrefix + rand.Text()
		hash, _ := ledger.MovableKey(fleet, key)
		owner := g.FirstOwner(fleet, key)
		for range g {
			owner = g.NextOwner(owner, &hash)
		}
		if owner == shard {
			return key
		}
	}
	return ""
}
