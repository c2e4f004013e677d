package keyed

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Service implements the operations on keys and published values.
type Service struct {
	router *route.Router
	tasks  *tasks.Tasks
}

// New returns a Service that admits messages through t.
func New(r *route.Router, t *tasks.Tasks) *Service {
	s := &Service{router: r, tasks: t}
	route.Handle(r, route.MethodKeyed, s.readHere)
	route.Handle(r, route.MethodKeyedList, s.listHere)
	return s
}

func (s *Service) requireFormat(ctx context.Context) error {
	return s.router.RequireFormat(ctx, ledger.Format5, "a keyed workflow")
}

func parseRef(in api.KeyRef) (task.KeyRef, *api.Error) {
	ref := task.KeyRef{Fleet: cmp.Or(in.FleetID, api.DefaultFleet), Capability: in.Capability, Key: in.Key}
	if in.Key == "" {
		return ref, problem.InvalidKeyed.Errorf("key is required")
	}
	return ref, cmp.Or(checkCapability(in.Capability), checkKey("key", in.Key), spec.CheckName(problem.InvalidKeyed.Errorf, "fleet_id", ref.Fleet))
}

func checkCapability(capability string) *api.Error {
	if _, _, err := api.SplitCapability(capability); err != nil {
		return problem.InvalidKeyed.Errorf("capability %.80q is not ACTION:TARGET", capability)
	}
	return nil
}

func checkKey(field, key string) *api.Error {
	if len(key) > api.MaxKeyBytes {
		return problem.InvalidKeyed.Errorf("%s has %d bytes; the limit is %d", field, len(key), api.MaxKeyBytes).WithHint("use a hash of it")
	}
	if e := spec.CheckText(field, key); e != nil {
		return problem.InvalidKeyed.Errorf("%s", e.Detail)
	}
	return nil
}

// locate returns the first shard on a key's path that is not known to have passed it on. Stopping too early is safe,
// because that shard then rejects the request with key_moved.
func (s *Service) locate(ctx context.Context, ref task.KeyRef) uint32 {
	generations := s.router.Growth().Generations
	shard := generations.FirstOwner(ref.Fleet, ref.RoutingKey())
	hash := ref.Hash()
	for {
		next := generations.NextOwner(shard, &hash)
		if next == shard {
			return shard
		}
		_, err := s.read(api.WithStale(ctx), query{Shard: shard, Key: ref})
		if !moved(err) {
			return shard
		}
		shard = next
	}
}

func moved(err error) bool { return problem.IsKeyMoved(problem.FromOrNil(err)) }

// atOwner validates a key and runs an operation on its shard. It follows the key if that moves.
func (s *Service) atOwner(ctx context.Context, in api.KeyRef, operation func(query) error) error {
	ref, invalid := parseRef(in)
	if invalid != nil {
		return invalid
	}
	err := s.requireFormat(ctx)
	if err != nil {
		return err
	}
	keyowner.Reroute(ctx, s.router, func() bool {
		err = operation(query{Shard: s.locate(ctx, ref), Key: ref})
		return moved(err)
	})
	return err
}
