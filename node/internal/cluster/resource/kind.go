package resource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Special values for the expected revision of a write. Any other value must equal the stored [Item.Revision].
const (
	Create = control.NoRevision  // the resource must not exist
	Any    = control.AnyRevision // unconditional
)

// Kind reads and writes the resources of one kind, whose values have type T.
type Kind[T any] struct {
	// Get returns one resource, or the error resource_not_found.
	Get func(ctx context.Context, fleet, name string) (Item[T], error)
	// List returns a fleet's resources, sorted by name. If fleet is empty, List returns the resources of all
	// fleets and the cluster-wide ones, sorted by fleet and then by name.
	List func(ctx context.Context, fleet string) ([]Item[T], error)
	// Put stores a resource on behalf of the caller in ctx and returns its new revision. It returns the error
	// revision_conflict if the stored revision is not w.Expect.
	Put func(ctx context.Context, w Write[T]) (revision uint64, err error)
	// Delete deletes a resource if its stored revision equals expect. Pass Any to skip that check.
	Delete func(ctx context.Context, fleet, name string, expect uint64) error
	// Secret decrypts an item's secret. It returns nil if the item has none. If a key rotation has finished since
	// the item was read, the caller must read the item again first.
	Secret func(item Item[T]) ([]byte, error)
	// Watch calls fn with all resources of the kind whenever they change in the local replica, and when the
	// replica is loaded. Resources that cannot be decoded are omitted and reported in err; if the resources
	// restrict access, fn must then deny it. See [route.ControlMachine.Watch] for the rules that fn must follow.
	Watch func(fn func(all []Item[T], err error))
}

// methods implements the functions of a Kind. Methods of Kind itself would be compiled again in each of the many packages
// that can reach one.
type methods[T any] struct {
	store *Store
	name  string
}

// NewKind returns the kind with the given name, which appears in errors and audit records and must
// never change.
func NewKind[T any](s *Store, name string) Kind[T] {
	k := methods[T]{s, name}
	return Kind[T]{Get: k.get, List: k.list, Put: k.put, Delete: k.delete, Secret: k.secret, Watch: k.watch}
}

// Item is a stored resource.
type Item[T any] struct {
	Fleet     string // empty for a cluster-wide resource
	Name      string
	Revision  uint64
	Value     T
	HasSecret bool
	By        string
	UpdatedAt time.Time

	stored *control.Resource
}

// Write creates or replaces a resource.
type Write[T any] struct {
	Fleet, Name string
	Expect      uint64 // Create, Any or the revision that was read
	Value       T
	Secret      []byte // empty if the resource has no secret
	KeepSecret  bool   // keep the stored secret; Secret must be empty
}

func (k methods[T]) id(fleet, name string) control.ResourceID {
	return control.ResourceID{Kind: k.name, Fleet: fleet, Name: name}
}

func decode[T any](x *control.Resource) (Item[T], error) {
	item := Item[T]{Fleet: x.Fleet, Name: x.Name, Revision: x.Revision, HasSecret: x.Key != "", By: x.By, UpdatedAt: spec.TimeOf(x.Millis), stored: x}
	if err := json.Unmarshal(x.JSON, &item.Value); err != nil {
		return Item[T]{}, problem.Internal(fmt.Errorf("%s %q of fleet %q: %w", x.Kind, x.Name, x.Fleet, err))
	}
	return item, nil
}

// decodeAll returns the items that it can decode, and the errors of the others.
func decodeAll[T any](stored []*control.Resource) (items []Item[T], err error) {
	for _, x := range stored {
		if item, bad := decode[T](x); bad != nil {
			err = errors.Join(err, bad)
		} else {
			items = append(items, item)
		}
	}
	return items, err
}

// read calls fn with a state that includes every acknowledged write, unless ctx allows stale reads.
func (s *Store) read(ctx context.Context, fn func(*control.Control)) error {
	if !s.r.HasControlReplica() {
		return problem.NotThereYet.Errorf("this node has no replica of the control shard yet")
	}
	if !api.IsStale(ctx) {
		ctx, cancel := s.r.WithCallTimeout(ctx)
		defer cancel()
		if err := s.r.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
			return problem.From(err)
		}
	}
	s.r.Control.View(fn)
	return nil
}

func (k methods[T]) get(ctx context.Context, fleet, name string) (Item[T], error) {
	var x *control.Resource
	if err := k.store.read(ctx, func(c *control.Control) { x = c.Resource(k.id(fleet, name)) }); err != nil {
		return Item[T]{}, err
	}
	if x == nil {
		return Item[T]{}, problem.NoResource(k.id(fleet, name))
	}
	return decode[T](x)
}

func (k methods[T]) list(ctx context.Context, fleet string) ([]Item[T], error) {
	var stored []*control.Resource
	if err := k.store.read(ctx, func(c *control.Control) { stored = c.Resources(k.name) }); err != nil {
		return nil, err
	}
	return decodeAll[T](slices.DeleteFunc(stored, func(x *control.Resource) bool { return fleet != "" && x.Fleet != fleet }))
}

func (k methods[T]) put(ctx context.Context, w Write[T]) (revision uint64, err error) {
	c := &control.ResourcePut{ResourceID: k.id(w.Fleet, w.Name), Expect: w.Expect, Request: k.store.r.Random(), KeepSecret: w.KeepSecret, By: api.CallerOf(ctx).Name}
	if c.JSON, err = json.Marshal(w.Value); err != nil {
		return 0, problem.BadParameter.Errorf("%s %.80q: %v", k.name, w.Name, err)
	}
	if len(c.JSON) > control.MaxResourceBytes {
		return 0, problem.PayloadTooLarge("the "+k.name, len(c.JSON), control.MaxResourceBytes)
	}
	if len(w.Secret) > 0 {
		if k.store.ring == nil {
			return 0, problem.NoKeyForSecrets()
		}
		c.Key, c.Sealed = k.store.encrypt(c.ResourceID, w.Secret)
	}
	return k.store.write(ctx, c.ResourceID, c)
}

func (k methods[T]) delete(ctx context.Context, fleet, name string, expect uint64) error {
	c := &control.ResourceDelete{ResourceID: k.id(fleet, name), Expect: expect, By: api.CallerOf(ctx).Name}
	_, err := k.store.write(ctx, c.ResourceID, c)
	return err
}

func (s *Store) write(ctx context.Context, id control.ResourceID, c ledger.Command) (revision uint64, err error) {
	if e := spec.CheckBy(api.CallerOf(ctx).Name); e != nil {
		return 0, e
	}
	for _, field := range [][2]string{{"fleet_id", id.Fleet}, {"name", id.Name}} {
		if e := spec.CheckText(field[0], field[1]); e != nil {
			return 0, e
		}
	}
	if err := s.r.RequireFormat(ctx, ledger.Format3, id.Kind); err != nil {
		return 0, err
	}
	o, err := s.r.Commit(ctx, spec.ControlShard, c, func(o ledger.Outcome) *api.Error { return problem.RefusedResource(id, o) })
	if err != nil {
		return 0, err
	}
	return o.Epoch, nil
}

func (k methods[T]) secret(item Item[T]) ([]byte, error) {
	if !item.HasSecret {
		return nil, nil
	}
	return k.store.decrypt(item.stored)
}

func (k methods[T]) watch(fn func(all []Item[T], err error)) {
	var last []*control.Resource
	called := false
	k.store.r.Control.Watch(control.TableResources, func() {
		var stored []*control.Resource
		k.store.r.Control.View(func(c *control.Control) { stored = c.Resources(k.name) })
		if !called || !slices.Equal(stored, last) {
			called, last = true, stored
			fn(decodeAll[T](stored))
		}
	})
}
