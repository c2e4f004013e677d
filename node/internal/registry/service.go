package registry

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"sort"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Registry presents agents together with their identities.
type Registry struct {
	*route.Router
	directory *directory.Directory
	scores    *trust.Service
	ids       *identity.Identities
	tasks     *tasks.Tasks
}

// New returns a Registry.
func New(r *route.Router, d *directory.Directory, scores *trust.Service, ids *identity.Identities, t *tasks.Tasks) *Registry {
	return &Registry{r, d, scores, ids, t}
}

// capabilitiesOf parses action:target strings. It keeps the details of capabilities that are already in the
// given existing list.
func capabilitiesOf(list []string, had []api.Capability) []api.Capability {
	out := make([]api.Capability, len(list))
	for i, s := range list {
		x := &out[i]
		var found bool
		if x.Action, x.Target, found = strings.Cut(s, ":"); !found {
			x.Target = "*"
		}
		if k := slices.IndexFunc(had, func(c api.Capability) bool { return c.Action == x.Action && c.Target == x.Target }); k >= 0 {
			*x = had[k]
		}
	}
	return out
}

// Enter registers an agent and its key.
func (n *Registry) Enter(ctx context.Context, in api.NewEntry) (api.Entry, error) {
	signed := in
	signed.Signature = ""
	m, err := n.manifest(ctx, in.AgentID, in.Capabilities)
	if err != nil {
		return api.Entry{}, err
	}
	if err := directory.Check(&m); err != nil { // validate first, because a registered key is permanent
		return api.Entry{}, err
	}
	id, err := n.ids.Register(ctx, api.NewIdentity{AgentID: in.AgentID, PublicKey: in.PublicKey, Owner: in.Owner})
	if err != nil {
		return api.Entry{}, err
	}
	if _, err := n.directory.Register(ctx, m); err != nil {
		return api.Entry{}, err
	}
	return n.changed(ctx, id.AgentID, signed, in.Signature)
}

// manifest returns the agent's manifest with its capabilities replaced, or a new manifest for an
// unknown agent.
func (n *Registry) manifest(ctx context.Context, id string, capabilities []string) (api.Manifest, error) {
	a, err := n.directory.Agent(ctx, id)
	if err != nil && problem.From(err).Code != problem.NoAgent(id).Code {
		return a.Manifest, err
	}
	m := a.Manifest
	m.AgentID, m.Capabilities = id, capabilitiesOf(capabilities, a.Capabilities)
	return m, nil
}

// changed returns an agent's entry after a change. If the request has a signature, the function verifies it
// and sets the entry's Signed field.
func (n *Registry) changed(ctx context.Context, id string, body any, signature string) (api.Entry, error) {
	e, err := n.Entry(ctx, id)
	if err != nil || signature == "" {
		return e, err
	}
	b, err := json.Marshal(body)
	if err != nil {
		return e, problem.Internal(err)
	}
	e.Signed = n.ids.Signed(id, b, signature)
	return e, nil
}

// Declare replaces an agent's declared capabilities.
func (n *Registry) Declare(ctx context.Context, id string, in api.CapabilityChange) (api.Entry, error) {
	if _, err := n.Entry(ctx, id); err != nil {
		return api.Entry{}, err
	}
	m, err := n.manifest(ctx, id, in.Capabilities)
	if err != nil {
		return api.Entry{}, err
	}
	if _, err := n.directory.Register(ctx, m); err != nil {
		return api.Entry{}, err
	}
	return n.changed(ctx, id, map[string]any{"capabilities": in.Capabilities}, in.Signature)
}

// Permit restricts the capabilities for which an agent receives tasks. If remove is true, it lifts
// the restriction.
func (n *Registry) Permit(ctx context.Context, id string, in api.CapabilityChange, remove bool) (api.Entry, error) {
	if _, err := n.Entry(ctx, id); err != nil {
		return api.Entry{}, err
	}
	if err := n.Upgraded(ctx, "agent permits"); err != nil {
		return api.Entry{}, err
	}
	c := &control.AgentPermit{Agent: id, Remove: remove, By: api.CallerOf(ctx).Name}
	if !remove {
		c.Capabilities = CapabilityNames(capabilitiesOf(in.Capabilities, nil))
		if e := spec.CheckText("capabilities", c.Capabilities...); e != nil {
			return api.Entry{}, e
		}
	}
	if err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedAgent(id, o) }); err != nil {
		return api.Entry{}, err
	}
	n.Propagate(ctx)
	return n.Entry(ctx, id)
}

// CapabilityNames returns each capability as ACTION:TARGET.
func CapabilityNames(list []api.Capability) []string {
	out := make([]string, len(list))
	for i, c := range list {
		out[i] = c.Action + ":" + c.Target
	}
	return out
}

// Entry returns an agent's registry entry.
func (n *Registry) Entry(ctx context.Context, id string) (e api.Entry, err error) {
	if err := n.AwaitControl(ctx); err != nil {
		return e, err
	}
	found, caller := false, api.CallerOf(ctx)
	n.Control.View(func(c *control.Control) {
		a, known := c.Agent(id)
		x, has := c.Identity(id)
		if found = (known || has) && n.ids.Visible(c, &caller, id); found {
			e = n.entry(c, &a, &x, true)
		}
	})
	if !found {
		return e, problem.NoAgent(id)
	}
	return e, nil
}

// entry builds an entry from an agent, an identity or both. If details is true, it also decodes the
// manifest.
func (n *Registry) entry(c *control.Control, a *control.Agent, x *control.Identity, details bool) api.Entry {
	e := api.Entry{AgentID: cmp.Or(a.ID, x.Agent), Status: control.IdentityActive.String(), Capabilities: []string{}, Available: []string{}}
	if x.Agent != "" {
		id := n.ids.Render(x)
		e.PublicKey, e.Status, e.Reason, e.Owner, e.OldKeyEnds = "ed25519:"+hex.EncodeToString(x.Key[:]), id.Status, id.Reason, id.Owner, id.OldKeyEnds
		e.RegisteredAt, e.UpdatedAt = id.RegisteredAt, spec.TimeOf(x.ChangedMillis)
	}
	p, limited := c.Permit(e.AgentID)
	if e.Authorised = p.Capabilities; limited && len(p.Capabilities) == 0 {
		e.Authorised = []string{}
	}
	if a.ID == "" {
		return e
	}
	if e.State = a.State.String(); x.Agent == "" {
		e.RegisteredAt = spec.TimeOf(a.RegisteredMillis)
	}
	if at := spec.TimeOf(a.RegisteredMillis); at.After(e.UpdatedAt) {
		e.UpdatedAt = at
	}
	for _, c := range a.Capabilities {
		e.Capabilities = append(e.Capabilities, c.Action+":"+c.Target)
	}
	if a.State == control.AgentHealthy {
		e.Available = e.Capabilities
	}
	var m api.Manifest
	if (details || limited) && json.Unmarshal(a.Manifest, &m) == nil {
		e.Capabilities = CapabilityNames(m.Capabilities)
	}
	return e
}

// Entries lists the entries that match f.
func (n *Registry) Entries(ctx context.Context, f api.EntryFilter) (api.EntryPage, error) {
	page := api.EntryPage{Agents: []api.Entry{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cur, err := problem.OpenCursor(n.CursorKey, "registry", f.Cursor)
	if err != nil {
		return page, err
	}
	statuses := []string{"", "active", "rotating", "suspended", "revoked"}
	if !slices.Contains(statuses, f.Status) {
		return page, problem.UnknownAgentState(f.Status, statuses[1:])
	}
	if err := n.AwaitControl(ctx); err != nil {
		return page, err
	}
	action, target, _ := strings.Cut(f.Capability, ":")
	caller := api.CallerOf(ctx)
	n.Control.View(func(c *control.Control) {
		each(c.Agents(), c.Identities(), string(cur.After), func(a *control.Agent, x *control.Identity) bool {
			if f.Capability != "" && !directory.MatchesQuery(a.Capabilities, action, target) || !n.ids.Visible(c, &caller, cmp.Or(a.ID, x.Agent)) {
				return true
			}
			e := n.entry(c, a, x, false)
			if f.Status != "" && f.Status != e.Status && (f.Status != "active" || e.Status != "rotating") { // an agent that is rotating its key counts as active
				return true
			}
			if len(page.Agents) == limit {
				page.NextCursor = problem.Cursor{Kind: "registry", After: []byte(page.Agents[limit-1].AgentID)}.Seal(n.CursorKey)
				return false
			}
			page.Agents = append(page.Agents, e)
			return true
		})
	})
	return page, nil
}

// each merges agents and identities, both sorted by agent ID. It calls fn for every ID that sorts after the
// given one, until fn returns false. A missing agent or identity is passed as a zero value.
func each(as []control.Agent, xs []control.Identity, after string, fn func(*control.Agent, *control.Identity) bool) {
	i := sort.Search(len(as), func(i int) bool { return as[i].ID > after })
	k := sort.Search(len(xs), func(k int) bool { return xs[k].Agent > after })
	for i < len(as) || k < len(xs) {
		a, x := &control.Agent{}, &control.Identity{}
		order := 0
		switch {
		case i == len(as):
			order = 1
		case k == len(xs):
			order = -1
		default:
			order = strings.Compare(as[i].ID, xs[k].Agent)
		}
		if order <= 0 {
			a = &as[i]
			i++
		}
		if order >= 0 {
			x = &xs[k]
			k++
		}
		if !fn(a, x) {
			return
		}
	}
}
