package blueprint

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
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

	task TaskReader
}

// TaskReader returns a task, after waiting up to the given time for it to finish.
type TaskReader func(ctx context.Context, id string, wait time.Duration) (api.Task, error)

// New returns a Blueprints and registers its RPC handler.
func New(r *route.Router, measured func(*api.Caller) map[string]*api.BlueprintMeasure, task TaskReader) *Blueprints {
	n := &Blueprints{r, measured, task}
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
	var stored []*control.Document
	n.Control.View(func(c *control.Control) { stored = c.Documents(control.ClassBlueprint) })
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
	for {
		if err := n.AwaitControl(ctx); err != nil {
			return none, err
		}
		var old api.Blueprint
		var was []byte
		n.Control.View(func(c *control.Control) { old, was = Lookup(c, b.ID) })
		switch {
		case was == nil:
			b.FleetID = caller.Fleet
		case old.FleetID != caller.Fleet && (caller.Fleet != "" || !caller.Sees(old.FleetID)):
			return none, problem.BlueprintTaken.Errorf("blueprint ID %s is in use", b.ID)
		case old.Verified:
			return none, problem.BlueprintVerified.Errorf("blueprint %s is verified", b.ID)
		default:
			b.FleetID = old.FleetID
		}
		if err := n.put(ctx, &b, was); !errors.Is(err, errChanged) {
			return api.SubmittedBlueprint{Status: "submitted", ID: b.ID}, err
		}
	}
}

// Verify marks a blueprint as tested on the given system.
func (n *Blueprints) Verify(ctx context.Context, id, system string) (api.Blueprint, error) {
	if _, err := n.owned(ctx, id); err != nil {
		return api.Blueprint{}, err
	}
	return n.update(ctx, id, func(b *api.Blueprint) error {
		n.markVerified(ctx, b, spec.SanitizeText(system))
		return nil
	})
}

func (n *Blueprints) markVerified(ctx context.Context, b *api.Blueprint, system string) {
	b.Verified, b.VerifiedBy, b.VerifiedSystem = true, api.CallerOf(ctx).Name, system
	b.VerifiedDate = spec.TimeOf(n.LedgerMillis()).Format(time.DateOnly)
}

// update changes a stored blueprint. It starts again if another request changes the blueprint first.
func (n *Blueprints) update(ctx context.Context, id string, change func(*api.Blueprint) error) (api.Blueprint, error) {
	for {
		if err := n.AwaitControl(ctx); err != nil {
			return api.Blueprint{}, err
		}
		var b api.Blueprint
		var was []byte
		n.Control.View(func(c *control.Control) { b, was = Lookup(c, id) })
		if mine := api.CallerOf(ctx).Fleet; was == nil || mine != "" && b.FleetID != mine {
			return api.Blueprint{}, problem.NoBlueprint(id)
		}
		if err := change(&b); err != nil {
			return api.Blueprint{}, err
		}
		if err := n.put(ctx, &b, was); !errors.Is(err, errChanged) {
			return b, err
		}
	}
}

// owned returns a blueprint that the caller may change.
func (n *Blueprints) owned(ctx context.Context, id string) (api.Blueprint, error) {
	b, err := n.Get(ctx, id)
	if mine := api.CallerOf(ctx).Fleet; err == nil && mine != "" && b.FleetID != mine {
		return api.Blueprint{}, problem.FleetNotYours(mine, "a blueprint of all fleets")
	}
	return b, err
}

var errChanged = errors.New("the blueprint has changed")

// put stores a blueprint, without the oldest runs if it is too large. It returns errChanged unless
// the stored text is was.
func (n *Blueprints) put(ctx context.Context, b *api.Blueprint, was []byte) error {
	text, err := json.Marshal(b)
	for err == nil && len(text) > control.MaxDocumentBytes && len(b.Runs) > 1 {
		b.Runs = b.Runs[:len(b.Runs)-1]
		text, err = json.Marshal(b)
	}
	if err != nil {
		return problem.Internal(err)
	}
	if len(text) > control.MaxDocumentBytes {
		return problem.PayloadTooLarge("the blueprint", len(text), control.MaxDocumentBytes)
	}
	name, by := control.ClassBlueprint+"/"+b.ID, api.CallerOf(ctx).Name
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return n.change(ctx, b.ID, &control.DocumentPut{Name: name, Text: text, By: by})
	}
	swap := &control.DocumentSwap{Name: name, Text: text, By: by}
	if was != nil {
		swap.Was = sha256.Sum256(was)
	}
	return n.change(ctx, b.ID, swap)
}

// Remove deletes a blueprint.
func (n *Blueprints) Remove(ctx context.Context, id string) error {
	if api.CallerOf(ctx).Confined() {
		if _, err := n.owned(ctx, id); err != nil {
			return err
		}
	}
	return n.change(ctx, id, &control.DocumentRemove{Name: control.ClassBlueprint + "/" + id, By: api.CallerOf(ctx).Name})
}

func (n *Blueprints) change(ctx context.Context, id string, c ledger.Command) error {
	if e := cmp.Or(spec.CheckBy(api.CallerOf(ctx).Name), spec.CheckNames("the blueprint's ID", id)); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "blueprints"); err != nil {
		return err
	}
	changed := false
	err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		changed = o.Code == ledger.Exists
		return problem.RefusedOr(problem.NoBlueprint(id))(o)
	})
	if changed {
		return errChanged
	}
	if err == nil {
		n.Propagate(ctx) // certificate requirements depend on verified blueprints
	}
	return err
}

// Lookup returns a stored blueprint and its encoding, which is nil if there is none.
func Lookup(c *control.Control, id string) (b api.Blueprint, stored []byte) {
	for _, x := range c.Documents(control.ClassBlueprint) {
		if x.Name == control.ClassBlueprint+"/"+id {
			_ = json.Unmarshal(x.Text, &b) // put encoded it
			return b, x.Text
		}
	}
	return b, nil
}

// Verified returns the set of the IDs of verified blueprints.
func Verified(c *control.Control) map[string]bool {
	ids := map[string]bool{}
	for _, x := range c.Documents(control.ClassBlueprint) {
		var b struct {
			ID       string `json:"id"`
			Verified bool   `json:"verified"`
		}
		if json.Unmarshal(x.Text, &b) == nil && b.Verified {
			ids[b.ID] = true
		}
	}
	return ids
}

// Named returns the blueprint ID that appears in an agent's capabilities (as action@blueprint), or "" if
// there is none. The copies for the manifest's blueprint come last.
func Named(caps []control.CapabilitySpec) string {
	for _, c := range slices.Backward(caps) {
		if at := strings.LastIndexByte(c.Action, '@'); at >= 0 {
			return c.Action[at+1:]
		}
	}
	return ""
}
