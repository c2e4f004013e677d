package blueprint

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"hash/fnv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Blueprints manages the cluster's blueprints.
type Blueprints struct {
	*route.Router
	// Measured returns the measured performance of the agents that use each blueprint, by blueprint
	// ID. It counts only the agents that the caller may see.
	Measured func(*api.Caller) map[string]*api.BlueprintMeasure
}

// New returns a Blueprints and registers its RPC handler.
func New(r *route.Router, measured func(*api.Caller) map[string]*api.BlueprintMeasure) *Blueprints {
	n := &Blueprints{r, measured}
	route.Handle(r, route.MethodBlueprints, n.readLocal)
	return n
}

// getRequest requests one blueprint, or all if ID is empty.
type getRequest struct {
	ID string `json:"id,omitempty"`
}

// List returns the verified blueprints, or every blueprint if all is true.
func (n *Blueprints) List(ctx context.Context, all bool) (api.BlueprintList, error) {
	list, err := n.visible(ctx, "")
	kept := []api.Blueprint{}
	for _, b := range list.Blueprints {
		if b.Body = ""; all || b.Verified {
			kept = append(kept, b)
		}
	}
	list.Blueprints, list.Count = kept, len(kept)
	return list, err
}

// Get returns a blueprint, including its Markdown body.
func (n *Blueprints) Get(ctx context.Context, id string) (api.Blueprint, error) {
	list, err := n.visible(ctx, id)
	if err != nil {
		return api.Blueprint{}, err
	}
	if len(list.Blueprints) == 0 {
		return api.Blueprint{}, problem.NoBlueprint(id)
	}
	return list.Blueprints[0], nil
}

// visible returns the blueprint with the given ID, or all if it is empty, as the caller sees them.
func (n *Blueprints) visible(ctx context.Context, id string) (api.BlueprintList, error) {
	caller := api.CallerOf(ctx)
	if !caller.Confined() {
		return route.Read(ctx, n.Router, spec.ControlShard, route.MethodBlueprints, getRequest{id}, n.readLocal)
	}
	if err := n.AwaitControl(ctx); err != nil {
		return api.BlueprintList{}, err
	}
	return n.stored(&caller, id)
}

func (n *Blueprints) readLocal(ctx context.Context, q getRequest) (api.BlueprintList, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.BlueprintList{}, err
	}
	return n.stored(&api.Caller{}, q.ID)
}

// stored is like visible, but reads the local replica as it is.
func (n *Blueprints) stored(caller *api.Caller, id string) (api.BlueprintList, error) {
	out := api.BlueprintList{Blueprints: []api.Blueprint{}}
	var stored []*ledger.Document
	n.Control.View(func(c *ledger.Control) { stored = c.Documents(ledger.ClassBlueprint) })
	measured, version, newest := n.Measured(caller), fnv.New64a(), int64(0)
	for _, x := range stored {
		var b api.Blueprint
		if err := json.Unmarshal(x.Text, &b); err != nil {
			return out, problem.Internal(err)
		}
		if b.FleetID != "" && !caller.Sees(b.FleetID) {
			continue
		}
		_, _ = version.Write(append([]byte(x.Name), x.Text...)) // never fails
		newest = max(newest, x.Millis)
		if b.Measured = measured[b.ID]; id == "" || id == b.ID {
			out.Blueprints = append(out.Blueprints, b)
		}
	}
	out.Count, out.Version = len(out.Blueprints), hex.EncodeToString(version.Sum(nil))
	if newest > 0 {
		out.Updated = spec.TimeOf(newest).Format(time.RFC3339)
	}
	return out, nil
}

// Submit stores a blueprint as unverified. If a blueprint with the same ID exists, Submit replaces it if it
// is unverified, and fails otherwise.
func (n *Blueprints) Submit(ctx context.Context, text string) (api.SubmittedBlueprint, error) {
	none := api.SubmittedBlueprint{}
	b, err := read(text)
	if err != nil {
		return none, problem.InvalidBlueprint.Errorf("%v", err)
	}
	caller := api.CallerOf(ctx)
	if b.FleetID = caller.Fleet; b.FleetID != "" {
		if err := n.RequireFormat(ctx, ledger.Format3, "blueprints of a fleet"); err != nil {
			return none, err
		}
	}
	switch old, err := n.Get(api.WithCaller(ctx, api.Caller{}), b.ID); {
	case err != nil && problem.From(err).Code != "blueprint_not_found":
		return none, err
	case err != nil:
	case old.FleetID != caller.Fleet && (caller.Fleet != "" || !caller.Sees(old.FleetID)):
		return none, problem.BlueprintTaken.Errorf("blueprint ID %s is in use", b.ID)
	case old.Verified:
		return none, problem.BlueprintVerified.Errorf("blueprint %s is verified", b.ID)
	default:
		b.FleetID = old.FleetID
	}
	return api.SubmittedBlueprint{Status: "submitted", ID: b.ID}, n.put(ctx, &b)
}

// Verify marks a blueprint as tested on the given system.
func (n *Blueprints) Verify(ctx context.Context, id, system string) (api.Blueprint, error) {
	b, err := n.owned(ctx, id)
	if err != nil {
		return b, err
	}
	b.Verified, b.VerifiedBy, b.VerifiedSystem = true, api.CallerOf(ctx).Name, spec.SanitizeText(system)
	b.VerifiedDate, b.Measured = spec.TimeOf(n.LedgerMillis()).Format(time.DateOnly), nil
	return b, n.put(ctx, &b)
}

// owned returns a blueprint that the caller may change.
func (n *Blueprints) owned(ctx context.Context, id string) (api.Blueprint, error) {
	b, err := n.Get(ctx, id)
	if mine := api.CallerOf(ctx).Fleet; err == nil && mine != "" && b.FleetID != mine {
		return api.Blueprint{}, problem.FleetNotYours(mine, "a blueprint of all fleets")
	}
	return b, err
}

func (n *Blueprints) put(ctx context.Context, b *api.Blueprint) error {
	text, err := json.Marshal(b)
	if err != nil {
		return problem.Internal(err)
	}
	if len(text) > ledger.MaxDocumentBytes {
		return problem.PayloadTooLarge("the blueprint", len(text), ledger.MaxDocumentBytes)
	}
	return n.change(ctx, b.ID, &ledger.DocumentPut{Name: ledger.ClassBlueprint + "/" + b.ID, Text: text, By: api.CallerOf(ctx).Name})
}

// Remove deletes a blueprint.
func (n *Blueprints) Remove(ctx context.Context, id string) error {
	if api.CallerOf(ctx).Confined() {
		if _, err := n.owned(ctx, id); err != nil {
			return err
		}
	}
	return n.change(ctx, id, &ledger.DocumentRemove{Name: ledger.ClassBlueprint + "/" + id, By: api.CallerOf(ctx).Name})
}

func (n *Blueprints) change(ctx context.Context, id string, c ledger.Command) error {
	if e := cmp.Or(spec.CheckBy(api.CallerOf(ctx).Name), spec.CheckNames("the blueprint's ID", id)); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "blueprints"); err != nil {
		return err
	}
	return n.CommitControl(ctx, c, problem.RefusedOr(problem.NoBlueprint(id)))
}

// Named returns the blueprint ID that appears in an agent's capabilities (as action@blueprint), or "" if
// there is none.
func Named(caps []ledger.CapabilitySpec) string {
	for i := range caps {
		if _, id, ok := strings.Cut(caps[i].Action, "@"); ok {
			return id
		}
	}
	return ""
}
