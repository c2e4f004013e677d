package route

import (
	"cmp"
	"context"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// After a cluster has grown, an idempotency key may still belong to a task of a former owner; see
// ledger/shard/generations.go. A request passes a former owner only with proof that it lacks the key. Stopping too early
// is always safe: the shard then responds with key_moved, and the request is routed again.

// Key is an idempotency key and its fleet.
type Key struct{ Fleet, Key string }

// KeyOwners tells where to send the keys of one request.
type KeyOwners struct {
	generations ledger.Generations
	later       map[Key]uint32 // the keys that have left their first owner
}

// Of returns the shard for a key.
func (o *KeyOwners) Of(fleet, key string) uint32 {
	if shard, ok := o.later[Key{fleet, key}]; ok {
		return shard
	}
	return o.generations.FirstOwner(fleet, key)
}

// FindOwners routes the keys of a request, of which some may be empty. It asks each former owner once per generation, and
// does nothing in a cluster that never grew.
func (n *Router) FindOwners(ctx context.Context, count int, key func(i int) (fleet, key string)) KeyOwners {
	o := KeyOwners{generations: n.Growth().Generations}
	if len(o.generations) == 1 || n.sandbox != nil {
		return o
	}
	o.later = make(map[Key]uint32, count)
	var moving []movingKey
	var ids []Key
	for i := range count {
		fleet, key := key(i)
		if key == "" {
			continue
		}
		k := Key{cmp.Or(fleet, api.DefaultFleet), key}
		if hash, ok := ledger.MovableKey(k.Fleet, key); ok {
			moving = append(moving, movingKey{k, hash, o.generations.FirstOwner(k.Fleet, key)})
		} else if shard, ok := ledger.KeyShard(key); ok && shard >= n.FoundingShards && shard < n.Shards() {
			ids = append(ids, k)
			o.later[k] = shard
		}
	}
	for len(moving) > 0 {
		moving = n.passFormerOwners(ctx, o, moving)
	}
	n.lookUpIDs(ctx, o, ids)
	return o
}

// movingKey is a key on its path of owners.
type movingKey struct {
	Key
	hash  [16]byte
	shard uint32
}

// passFormerOwners moves keys to their next owners, and returns those that it moved.
func (n *Router) passFormerOwners(ctx context.Context, o KeyOwners, keys []movingKey) (moved []movingKey) {
	byShard := map[uint32][]movingKey{}
	for _, k := range keys {
		if o.generations.NextOwner(k.shard, &k.hash) != k.shard {
			byShard[k.shard] = append(byShard[k.shard], k)
		}
	}
	var mu sync.Mutex // guards moved and o.later
	var wait contain.Group
	for shard, list := range byShard {
		wait.Go(func() {
			q := passesRequest{Shard: shard, Generations: len(o.generations)}
			for _, k := range list {
				q.Hashes = append(q.Hashes, k.hash[:]...)
			}
			passes := n.askFormerOwner(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			for i, k := range list {
				if i < len(passes) && passes[i] {
					k.shard = o.generations.NextOwner(shard, &k.hash)
					o.later[k.Key] = k.shard
					moved = append(moved, k)
				}
			}
		})
	}
	wait.Wait()
	return moved
}

// lookUpIDs leaves a key that is the ID of a task in an added shard with that shard, unless it lacks the task. A lagging
// replica cannot tell, because the shard keeps gaining IDs.
func (n *Router) lookUpIDs(ctx context.Context, o KeyOwners, ids []Key) {
	var cmds []ledger.Command
	for _, k := range ids {
		cmds = append(cmds, &task.Recall{Fleet: k.Fleet, Key: k.Key})
	}
	n.Decide(ctx, cmds, func(i int) uint32 { return o.later[ids[i]] }, func(i int, a CommandResult) {
		if a.Outcome.Code == ledger.Moved {
			delete(o.later, ids[i])
		}
	})
}

// passesRequest asks a replica for [task.Tasks.PassesOn].
type passesRequest struct {
	Shard       uint32 `json:"shard"`
	Generations int    `json:"generations"` // a follower responds only if its fence has as many
	Hashes      []byte `json:"hashes"`
}

// askFormerOwner returns the response of the first replica that has one, or nil. It needs no quorum.
func (n *Router) askFormerOwner(ctx context.Context, q passesRequest) []bool {
	if passes, err := n.passesHere(ctx, q); err == nil {
		return passes
	}
	leader, _ := n.Leaders.Of(q.Shard)
	p, _ := n.Placement(q.Shard)
	for i, id := range append([]uint64{leader}, p.Voters...) {
		if i > 0 && id == leader || !n.Peers.Up(id) {
			continue
		}
		if passes, err := CallPeer[passesRequest, []bool](ctx, n, id, MethodPassesOn, q); err == nil {
			return passes
		}
	}
	return nil
}

func (n *Router) passesHere(_ context.Context, q passesRequest) (passes []bool, err error) {
	m := n.TaskShard(q.Shard)
	if m == nil {
		return nil, problem.ErrNotLeader
	}
	leader, _ := n.Leaders.Of(q.Shard)
	m.View(func(t *task.Tasks) {
		if len(t.Generations()) < q.Generations && leader != n.ID.RaftID {
			err = problem.ErrNotLeader
			return
		}
		for rest := q.Hashes; len(rest) >= 16; rest = rest[16:] {
			passes = append(passes, t.PassesOn((*[16]byte)(rest)))
		}
	})
	return passes, err
}

// rejectMoved turns the outcome [ledger.Moved] into an error, so that no caller takes it for a decision about the key.
func rejectMoved(results []CommandResult) {
	for i := range results {
		if results[i].Outcome.Code == ledger.Moved {
			results[i].Err = problem.KeyMoved()
		}
	}
}

// MaxReroutes limits how often a request is routed again. Once is enough unless a replica lags.
const MaxReroutes = 8

// Reroute calls attempt again while it reports that a key has moved, a limited number of times.
func (n *Router) Reroute(ctx context.Context, attempt func() (moved bool)) {
	for i := 0; attempt() && i < MaxReroutes && n.Pause(ctx, nil); {
		i++
	}
}

// AtKeyOwner runs an operation on the shard of one key, and follows the key if the error is key_moved.
func (n *Router) AtKeyOwner(ctx context.Context, fleet, key string, operation func(shard uint32) error) (err error) {
	n.Reroute(ctx, func() bool {
		owners := n.FindOwners(ctx, 1, func(int) (string, string) { return fleet, key })
		err = operation(owners.Of(fleet, key))
		return problem.IsKeyMoved(problem.FromOrNil(err))
	})
	return err
}
