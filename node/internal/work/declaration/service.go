package declaration

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// Kinds of resources.
const (
	resourceKind = "declaration"
	limitKind    = "limit"
)

// Service stores declarations and applies them.
type Service struct {
	r      *route.Router
	fleets *fleet.Service
	index  atomic.Pointer[index] // never nil; replaced by reload
}

// index is an immutable view of the local control replica.
type index struct {
	stored       []*control.Resource // sorted by fleet and name
	decoded      map[*control.Resource]*api.Declaration
	byCapability map[capability]*api.Declaration
	resultClass  map[*api.Declaration]string // of those that have one
}

type capability struct{ fleet, action, target string }

// New returns the service of r's node.
func New(r *route.Router, fleets *fleet.Service) *Service {
	s := &Service{r: r, fleets: fleets}
	s.index.Store(&index{})
	r.Control.Watch(control.TableResources, s.reload)
	return s
}

// reload rebuilds the index. It runs on the control shard's goroutine, so it decodes only the changed declarations.
func (s *Service) reload() {
	old := s.index.Load()
	next := &index{decoded: map[*control.Resource]*api.Declaration{}, byCapability: map[capability]*api.Declaration{}}
	next.resultClass = map[*api.Declaration]string{}
	s.r.Control.View(func(c *control.Control) { next.stored = c.Resources(resourceKind) })
	if slices.Equal(old.stored, next.stored) {
		return
	}
	for _, x := range next.stored {
		d := old.decoded[x]
		if d == nil {
			d = new(api.Declaration)
			if err := json.Unmarshal(x.JSON, d); err != nil {
				s.r.Cfg.Logger.Warn("cannot decode a declaration", "layer", "L5", "fleet", x.Fleet, "name", x.Name, "error", err)
				continue
			}
		}
		next.decoded[x] = d
		next.byCapability[capability{x.Fleet, d.Action, d.Target}] = d
		if class := resultClassOf(d); class != "" {
			next.resultClass[d] = class
		}
	}
	s.index.Store(next)
}

// find returns the most specific declaration that covers a capability, or nil.
func (x *index) find(fleet, action, target string) *api.Declaration {
	if len(x.byCapability) == 0 {
		return nil
	}
	fleet = cmp.Or(fleet, api.DefaultFleet)
	of := func(action string) *api.Declaration {
		if d := x.byCapability[capability{fleet, action, target}]; d != nil {
			return d
		}
		return x.byCapability[capability{fleet, action, "*"}]
	}
	if d := of(action); d != nil {
		return d
	}
	for _, unqualified := range task.CoveringActions(action) {
		if d := of(unqualified); d != nil {
			return d
		}
	}
	return of("*")
}

// Of returns the declarations of a fleet in the local replica. The caller must not modify them.
func (s *Service) Of(fleet string) (list []*api.Declaration) {
	current := s.index.Load()
	first, _ := slices.BinarySearchFunc(current.stored, fleet, func(x *control.Resource, fleet string) int { return cmp.Compare(x.Fleet, fleet) })
	for _, x := range current.stored[first:] {
		if x.Fleet != fleet {
			break
		}
		if d := current.decoded[x]; d != nil {
			list = append(list, d)
		}
	}
	return list
}

// Covers reports whether a declaration applies to the tasks of a capability.
func (s *Service) Covers(fleet, action, target string) bool {
	return s.index.Load().find(fleet, action, target) != nil
}

// ResultClass returns the data class that a capability's handler has declared for its results, or "".
func (s *Service) ResultClass(fleet, action, target string) string {
	x := s.index.Load()
	if len(x.resultClass) == 0 {
		return ""
	}
	owner, _ := s.fleets.Owner(fleet)
	return x.resultClass[x.find(owner, action, target)]
}

func resultClassOf(d *api.Declaration) string {
	var c api.Compliance
	if !decode(d.Compliance, &c) {
		return ""
	}
	return strings.TrimSpace(c.ResultClassification)
}

// Keyed reports whether a capability's handler is keyed, and returns the declared lifetime of its states.
func (s *Service) Keyed(fleet, action, target string) (keyed bool, stateTTLSeconds float64) {
	if d := s.index.Load().find(fleet, action, target); d != nil {
		return d.Keyed, d.StateTTLSeconds
	}
	return false, 0
}

// List returns the declarations that the caller may see, sorted by fleet and capability.
func (s *Service) List(ctx context.Context, f Filter) (api.DeclarationList, error) {
	list := api.DeclarationList{Declarations: []api.StoredDeclaration{}}
	if !api.IsStale(ctx) {
		if err := s.r.AwaitControl(ctx); err != nil {
			return list, err
		}
	}
	caller := api.CallerOf(ctx)
	current := s.index.Load()
	for _, x := range current.stored {
		d := current.decoded[x]
		if d != nil && cmp.Or(f.FleetID, x.Fleet) == x.Fleet && caller.Sees(x.Fleet) {
			list.Declarations = append(list.Declarations, api.StoredDeclaration{FleetID: x.Fleet, Declaration: *d,
				Warnings: s.inactiveOptions(x.Fleet, d), UpdatedBy: x.By, UpdatedAt: spec.TimeOf(x.Millis)})
		}
	}
	return list, nil
}

func (s *Service) resource(id control.ResourceID) (x *control.Resource) {
	s.r.Control.View(func(c *control.Control) { x = c.Resource(id) })
	return x
}
