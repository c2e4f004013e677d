package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// An SDK gives each task a random idempotency key, which binds it to a random shard, full or not. The node cannot move
// such a task: a repeated request would create a second one as soon as the key's shard has space again. Only the client
// knows that no attempt is in doubt. So the node offers a key of a shard with space, and the client decides.

// generatedKeyPrefix starts the keys that the SDKs generate.
const generatedKeyPrefix = "auto-"

// IsGeneratedKey reports whether a client or a node has generated a key, so that a repeated submission has another.
func IsGeneratedKey(key string) bool {
	return strings.HasPrefix(key, generatedKeyPrefix) || strings.HasPrefix(key, DefaultKeyPrefix)
}

// spareKeys returns a function that generates a key of the shard spare for a task that the shard full has rejected. The
// function returns "" if the task's present key may be in use, as when a proxy has repeated the request.
func (n *Tasks) spareKeys(ctx context.Context, full, spare uint32) func(*api.TaskSpec) string {
	caughtUp := sync.OnceValue(func() bool { return n.WaitCaughtUp(ctx, full) == nil })
	return func(s *api.TaskSpec) string {
		fleet := cmp.Or(s.FleetID, api.DefaultFleet)
		if !caughtUp() || n.replicaHasKey(full, fleet, s.IdempotencyKey) {
			return ""
		}
		return generateKeyIn(n.Growth().Generations.Within(1+n.OpenTaskShards()), spare, fleet)
	}
}

// replicaHasKey reports whether this node has a replica of a shard in which a key is in use or unreadable.
func (n *Tasks) replicaHasKey(shard uint32, fleet, key string) (has bool) {
	if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) {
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
