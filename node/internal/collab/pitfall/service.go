package pitfall

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Pitfalls stores pitfalls and matches them to tasks.
type Pitfalls struct {
	*route.Router
	fleets  *fleet.Service
	index   atomic.Pointer[index] // nil if there are no pitfalls
	changed chan struct{}         // capacity 1; signals a change to pitfalls
}

// New returns a Pitfalls and registers its RPC handler.
func New(r *route.Router, fleets *fleet.Service) *Pitfalls {
	n := &Pitfalls{Router: r, fleets: fleets, changed: make(chan struct{}, 1)}
	route.Handle(r, route.MethodPitfalls, n.findHere)
	r.Control.Watch(control.TablePitfalls, n.Changed)
	return n
}

// Changed schedules an index rebuild after pitfalls change in the local replica.
func (n *Pitfalls) Changed() {
	route.Wake(n.changed)
}

// Run starts the loop that maintains the index.
func (n *Pitfalls) Run() { n.Loop(n.indexLoop) }

func (n *Pitfalls) indexLoop() {
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.changed:
		}
		n.index.Store(indexOf(n.all(), n.index.Load()))
		rest := time.NewTimer(indexPause) // coalesce bursts of changes
		select {
		case <-n.Ctx.Done():
		case <-rest.C:
		}
		rest.Stop()
	}
}

func (n *Pitfalls) all() (list []*control.Pitfall) {
	n.Control.View(func(c *control.Control) { list = c.Pitfalls() })
	return list
}

// Report stores a pitfall, or increments the count of a similar one.
func (n *Pitfalls) Report(ctx context.Context, in api.NewPitfall) (api.Pitfall, error) {
	none := api.Pitfall{}
	in.FleetID = cmp.Or(in.FleetID, api.DefaultFleet)
	if e := check(&in); e != nil {
		return none, e
	}
	if e := n.fleets.Admit(ctx, in.FleetID); e != nil {
		return none, e
	}
	if err := n.Upgraded(ctx, "pitfalls"); err != nil {
		return none, err
	}
	c := &control.PitfallReport{Fleet: in.FleetID, Tool: in.Tool, Error: sanitize(in.Error), Fix: sanitize(in.Fix), Capability: in.Capability, Agent: in.AgentID, Session: in.SessionID}
	c.ID = n.matchingID(c)
	if err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedPitfall(o, "") }); err != nil {
		return none, err
	}
	return n.one(ctx, findRequest{ID: c.ID, Fleet: c.Fleet})
}

// sanitize redacts secrets from s and truncates the result to the size limit.
func sanitize(s string) string {
	return spec.Truncate(ledger.Redact(strings.TrimSpace(s)), control.MaxPitfallText)
}

func check(in *api.NewPitfall) *api.Error {
	switch {
	case in.AgentID == "":
		return problem.InvalidPitfall.Errorf("agent_id is required")
	case strings.TrimSpace(in.Tool) == "" || strings.TrimSpace(in.Error) == "":
		return problem.InvalidPitfall.Errorf("tool and error are required: name the tool and describe the problem")
	case len(in.Tool) > control.MaxPitfallTool:
		return problem.InvalidPitfall.Errorf("tool has %d bytes; the limit is %d", len(in.Tool), control.MaxPitfallTool)
	case max(len(in.Error), len(in.Fix)) > control.MaxPitfallText:
		return problem.InvalidPitfall.Errorf("error or fix has %d bytes; the limit is %d", max(len(in.Error), len(in.Fix)), control.MaxPitfallText)
	}
	if in.Capability != "" {
		if _, _, err := api.SplitCapability(in.Capability); err != nil {
			return problem.InvalidPitfall.Errorf("%v", err)
		}
	}
	for _, f := range [...]struct{ field, text string }{{"error", in.Error}, {"fix", in.Fix}} {
		if bad := text.UTF8(f.text); bad != nil {
			return problem.InvalidPitfall.Errorf("%s, %v", f.field, bad)
		}
	}
	for _, f := range [...]struct{ field, name string }{{"agent_id", in.AgentID}, {"fleet_id", in.FleetID}, {"tool", in.Tool}, {"capability", in.Capability}, {"session_id", in.SessionID}} {
		if e := spec.CheckName(problem.InvalidPitfall.Errorf, f.field, f.name); e != nil {
			return e
		}
	}
	return nil
}

// matchingID returns the ID of the pitfall most similar to a report, or a new ID. It reads the local
// replica, so similar concurrent reports may be stored separately.
func (n *Pitfalls) matchingID(c *control.PitfallReport) uint64 {
	id := idOf(c.Fleet, c.Tool, c.Error)
	reported, index, most := signatureOf(c.Error), n.index.Load(), 0
	for _, p := range n.all() {
		if p.Fleet != c.Fleet || !strings.EqualFold(p.Tool, c.Tool) {
			continue
		}
		if p.ID == id || p.Error == c.Error {
			return p.ID
		}
		var of signature
		if index != nil && index.items[p] != nil {
			of = index.items[p].signature
		} else {
			of = signatureOf(p.Error)
		}
		if k := reported.words.shared(of.words); k > most && alike(reported, of) {
			id, most = p.ID, k
		}
	}
	return id
}

// findRequest selects pitfalls in the control shard.
type findRequest struct {
	ID         uint64   `json:"id,string,omitempty"`
	Fleet      string   `json:"fleet,omitempty"`
	Tool       string   `json:"tool,omitempty"`
	Words      string   `json:"words,omitempty"`
	Capability string   `json:"capability,omitempty"`
	Limit      int      `json:"limit,omitempty"`
	Hidden     []string `json:"hidden,omitempty"` // fleets to omit
}

func (q *findRequest) selects(p *control.Pitfall) bool {
	return (q.ID == 0 || q.ID == p.ID) && (q.Fleet == "" || q.Fleet == p.Fleet) && (q.Tool == "" || strings.EqualFold(q.Tool, p.Tool)) &&
		(q.Capability == "" || q.Capability == p.Capability) && !slices.Contains(q.Hidden, p.Fleet)
}

// findHere returns up to q.Limit+1 pitfalls, ordered by the number of matching words and then by
// recency.
func (n *Pitfalls) findHere(ctx context.Context, q findRequest) (list []api.Pitfall, err error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	type hit struct {
		*control.Pitfall
		words int
	}
	var hits []hit
	words := searchTerms(taskWords, q.Words)
	for _, p := range n.all() {
		if !q.selects(p) {
			continue
		}
		h := hit{p, 0}
		if q.Words != "" {
			texts := []string{p.Tool, p.Error, p.Capability}
			for i := range p.Fixes {
				texts = append(texts, p.Fixes[i].Text)
			}
			if h.words = words.shared(searchTerms(control.MaxPitfallText, texts...)); h.words == 0 {
				continue
			}
		}
		hits = append(hits, h)
	}
	slices.SortFunc(hits, func(a, b hit) int {
		return cmp.Or(cmp.Compare(b.words, a.words), cmp.Compare(b.LastMillis, a.LastMillis), strings.Compare(a.Fleet, b.Fleet), cmp.Compare(a.ID, b.ID))
	})
	for _, h := range hits[:min(len(hits), q.Limit+1)] {
		list = append(list, render(h.Pitfall))
	}
	return list, nil
}

func (n *Pitfalls) find(ctx context.Context, q findRequest) ([]api.Pitfall, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodPitfalls, q, n.findHere)
}

func (n *Pitfalls) one(ctx context.Context, q findRequest) (api.Pitfall, error) {
	list, err := n.find(ctx, q)
	if err == nil && len(list) == 0 {
		err = problem.NoPitfall(textID(q.ID))
	}
	if err != nil {
		return api.Pitfall{}, problem.From(err)
	}
	return list[0], nil
}

// Find searches pitfalls.
func (n *Pitfalls) Find(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error) {
	out := api.PitfallList{Pitfalls: []api.Pitfall{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return out, err
	}
	list, err := n.find(ctx, findRequest{Fleet: f.FleetID, Tool: f.Tool, Words: f.Keyword, Capability: f.Capability, Limit: limit, Hidden: api.CallerOf(ctx).Hidden()})
	if err != nil {
		return out, problem.From(err)
	}
	out.Pitfalls, out.More = append(out.Pitfalls, list[:min(len(list), limit)]...), len(list) > limit
	out.Count = len(out.Pitfalls)
	return out, nil
}

// Remove deletes a pitfall. If fleet is set, the pitfall must belong to that fleet.
func (n *Pitfalls) Remove(ctx context.Context, id, fleet, by, reason string) error {
	var number uint64
	if _, err := fmt.Sscanf(id, "p%016x", &number); err != nil || textID(number) != id {
		return problem.NoPitfall(id)
	}
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if len(reason) > control.MaxPitfallText {
		return problem.InvalidPitfall.Errorf("reason has %d bytes; the limit is %d", len(reason), control.MaxPitfallText)
	}
	p, err := n.one(ctx, findRequest{ID: number, Fleet: fleet})
	if err != nil {
		return err
	}
	c := &control.PitfallRemove{ID: number, Fleet: p.FleetID, By: by, Reason: spec.SanitizeText(reason)}
	return n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedPitfall(o, id) })
}

func textID(id uint64) string { return fmt.Sprintf("p%016x", id) }

// render converts a pitfall to its API form.
func render(p *control.Pitfall) api.Pitfall {
	out := api.Pitfall{PitfallID: textID(p.ID), FleetID: p.Fleet, Tool: p.Tool, Error: p.Error, WrittenBy: p.By, Capability: p.Capability, Reports: int(p.Reports),
		LoggedAt: spec.TimePtr(p.Millis), LastAt: spec.TimePtr(p.LastMillis)}
	for i, f := range p.Fixes {
		if i == 0 {
			out.Fix, out.FixBy = f.Text, f.By
		} else {
			out.OtherFixes = append(out.OtherFixes, api.PitfallFix{Fix: f.Text, FixBy: f.By, Reports: int(f.Reports)})
		}
	}
	return out
}
