package keyowner

import (
	"cmp"
	"context"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// Key is an idempotency key and its fleet.
type Key struct{ Fleet, Key string }

// Owners tells where to send the keys of one request.
type Owners struct {
	generations ledger.Generations
	later       map[Key]uint32 // the keys that have left their first owner
}

// Of returns the shard for a key.
func (o *Owners) Of(fleet, key string) uint32 {
	if shard, ok := o.later[Key{fleet, key}]; ok {
		return shard
	}
	return o.generations.FirstOwner(fleet, key)
}

// Find routes the keys of a request, of which some may be empty. It asks each former owner once per generation, and
// does nothing in a cluster that never grew.
func Find(ctx context.Context, r *route.Router, count int, key func(i int) (fleet, key string)) Owners {
	o := Owners{generations: r.Growth().Generations}
	if len(o.generations) == 1 || r.InSandbox() {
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
		} else if shard, ok := ledger.KeyShard(key); ok && shard >= r.FoundingShards && shard < r.Shards() {
			ids = append(ids, k)
			o.later[k] = shard
		}
	}
	for len(moving) > 0 {
		moving = passFormerOwners(ctx, r, o, moving)
	}
	lookUpIDs(ctx, r, o, ids)
	return o
}

// movingKey is a key on its path of owners.
type movingKey struct {
	Key
	hash  [16]byte
	shard uint32
}

// passFormerOwners moves keys to their next owners, and returns those that it moved.
func passFormerOwners(ctx context.Context, r *route.Router, o Owners, keys []movingKey) (moved []movingKey) {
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
			passes := askFormerOwner(ctx, r, q)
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
func lookUpIDs(ctx context.Context, r *route.Router, o Owners, ids []Key) {
	var cmds []ledger.Command
	for _, k := range ids {
		cmds = append(cmds, &task.Recall{Fleet: k.Fleet, Key: k.Key})
	}
	r.Decide(ctx, cmds, func(i int) uint32 { return o.later[ids[i]] }, func(i int, a route.CommandResult) {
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
func askFormerOwner(ctx context.Context, r *route.Router, q passesRequest) []bool {
	if passes, err := passesHere(r, q); err == nil {
		return passes
	}
	leader, _ := r.Leaders.Of(q.Shard)
	p, _ := r.Placement(q.Shard)
	for i, id := range append([]uint64{leader}, p.Voters...) {
		if i > 0 && id == leader || !r.Peers.Up(id) {
			continue
		}
		if passes, err := route.CallPeer[passesRequest, []bool](ctx, r, id, route.MethodPassesOn, q); err == nil {
			return passes
		}
	}
	return nil
}

// Register adds the handler with which this node's replicas respond to the searches of other nodes.
func Register(r *route.Router) {
	route.Handle(r, route.MethodPassesOn, func(_ context.Context, q passesRequest) ([]bool, error) { return passesHere(r, q) })
}

func passesHere(r *route.Router, q passesRequest) (passes []bool, err error) {
	m := r.TaskShard(q.Shard)
	if m == nil {
		return nil, problem.ErrNotLeader
	}
	leader, _ := r.Leaders.Of(q.Shard)
	m.View(func(t *task.Tasks) {
		if len(t.Generations()) < q.Generations && leader != r.ID.RaftID {
			err = problem.ErrNotLeader
			return
		}
		for rest := q.Hashes; len(rest) >= 16; rest = rest[16:] {
			passes = append(passes, t.PassesOn((*[16]byte)(rest)))
		}
	})
	return passes, err
}

// MaxReroutes limits how often a request is routed again. Once is enough unless a replica lags.
const MaxReroutes = 8

// Reroute calls attempt again while it reports that a key has moved, a limited number of times.
func Reroute(ctx context.Context, r *route.Router, attempt func() (moved bool)) {
	for i := 0; attempt() && i < MaxReroutes && r.Pause(ctx, nil); {
		i++
	}
}

// At runs an operation on the shard of one key, and follows the key if the error is key_moved.
func At(ctx context.Context, r *route.Router, fleet, key string, operation func(shard uint32) error) (err error) {
	Reroute(ctx, r, func() bool {
		owners := Find(ctx, r, 1, func(int) (string, string) { return fleet, key })
		err = operation(owners.Of(fleet, key))
		return problem.IsKeyMoved(problem.FromOrNil(err))
	})
	return err
}
