package offboard

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/sites"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Ownership"}

var (
	_ = ops.Declare(Ops, "list_objects", "GET /v1/objects", "List the stored settings and tokens with their owners.",
		ops.Operate, ops.InFleet("FleetID"), (*Service).list, ops.Client("Objects"))
	_ = ops.Declare(Ops, "offboard", "POST /v1/offboard", "List or end the tokens, schedules, webhooks and open questions that a person leaves behind.",
		ops.Operate, ops.InFleet("FleetID"), offboard)
	_ = ops.Declare(Ops, "purge_fleet", "POST /v1/fleets/{fleet}/purge", "Disable a fleet, delete its tasks, keys, messages, tokens, agents and settings, and remove it. Its audit records and costs stay, but not for a later fleet of that name. It changes nothing while a task owes an undo, or the fleet has a site's link.",
		ops.Operate, ops.ClusterWide, purge, ops.LongPoll)
)

// Service reads the objects of a node's control replica.
type Service struct {
	r      *route.Router
	fleets *fleet.Service
	tasks  *tasks.Tasks
	steps  *steps.Service
	sites  *sites.Service
	store  *resource.Store
	audit  *audit.Audit

	successions resource.Kind[succession]
}

// New returns the service of r's node.
func New(r *route.Router, store *resource.Store, fleets *fleet.Service, t *tasks.Tasks, s *steps.Service, links *sites.Service, log *audit.Audit) *Service {
	return &Service{r, fleets, t, s, links, store, log, resource.NewKind[succession](store, successionKind)}
}

func (s *Service) render(x *control.OwnedObject) api.StoredObject {
	out := api.StoredObject{Kind: x.Kind(), FleetID: x.Fleet, Name: x.Name,
		Owner: api.Owner{Name: x.Writer.Name, TokenID: x.Writer.Token, FleetID: writersFleet(x), Level: x.Level.String()}}
	if prefix, _ := hex.DecodeString(x.Name); out.Kind == "token" {
		s.r.Control.View(func(c *control.Control) {
			t, _ := c.TokenWithPrefix(prefix)
			out.ID, out.Name = x.Name, t.Name
		})
		if out.Owner.Level = ledger.LevelFleet.String(); x.Fleet == "" {
			out.Owner.Level = ledger.LevelPlatform.String()
		}
	}
	return out
}

func (s *Service) list(ctx context.Context, f api.ObjectFilter) (api.ObjectList, error) {
	all, _, err := s.objects(ctx)
	out := api.ObjectList{Objects: []api.StoredObject{}}
	for i := range all {
		if f.FleetID == "" || all[i].Fleet == f.FleetID {
			out.Objects = append(out.Objects, s.render(&all[i].OwnedObject))
		}
	}
	return out, err
}

// removals has the operations that delete the kinds that configuration files do not have.
var removals = map[string]string{"token": "revoke_token", "permit": "remove_permit", "remote_agent": "deregister_agent", "agent": "deregister_agent",
	"blueprint": "remove_blueprint"}

// remove deletes an object, unless it is gone already.
func remove(ctx context.Context, t *ops.Table, x *api.StoredObject) error {
	operation := removals[x.Kind]
	for _, k := range t.Kinds() {
		if k.Name == x.Kind {
			operation = k.Remove
		}
	}
	if operation == "" {
		return problem.Internal(fmt.Errorf("no operation deletes %s %q of fleet %s", x.Kind, x.Name, x.FleetID))
	}
	o := t.Named(operation)
	r := &ops.Request{
		Body: func() ([]byte, error) { return json.Marshal(map[string]string{"fleet_id": x.FleetID}) },
		Path: func(parameter string) string {
			if parameter == "fleet" {
				return x.FleetID
			}
			return cmp.Or(x.ID, x.Name)
		},
	}
	if slices.ContainsFunc(o.Query, func(p ops.Parameter) bool { return p.Name == "fleet_id" }) {
		r.Query = url.Values{"fleet_id": {x.FleetID}}
	}
	if _, err := o.Run(ctx, r); err != nil && problem.From(err).Status != http.StatusNotFound {
		return err
	}
	x.Deleted = true
	return nil
}
