package pitfall

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits for attaching pitfalls to a lease.
const (
	perLease       = 3
	leaseTextBytes = 512 // per error and per fix; the list API has the full text
	taskWords      = 64  // words of a task considered for matching
	taskTextBytes  = 1 << 10
	perKey         = 16 // maximum pitfalls indexed per capability or tool word, most reported first
	indexPause     = time.Second
)

// Scores for matching a pitfall to a task. Shared error words alone never suffice, because about
// half of all errors share some word with a task.
const (
	sameCapability = 8
	namesTool      = 6
	maxSharedWords = 4
)

// item is a pitfall with precomputed data for matching.
type item struct {
	*control.Pitfall
	shown     api.Pitfall
	tool      wordSet
	signature // of the error text
}

// index finds the pitfalls for a task. It is immutable.
type index struct {
	fleets map[string]*fleetIndex
	items  map[*control.Pitfall]*item
}

type fleetIndex struct {
	capability map[string][]*item // pitfalls by capability, most reported first
	tool       map[uint64][]*item // keyed by each word of the tool's name
}

func itemOf(p *control.Pitfall) *item {
	x := &item{Pitfall: p, tool: wordsOf(taskWords, p.Tool), signature: signatureOf(p.Error)}
	s := render(p)
	x.shown = api.Pitfall{PitfallID: s.PitfallID, Tool: s.Tool, Error: spec.Abbreviate(s.Error, leaseTextBytes), WrittenBy: s.WrittenBy, Fix: spec.Abbreviate(s.Fix, leaseTextBytes), FixBy: s.FixBy, Reports: s.Reports}
	return x
}

// indexOf builds an index, reusing items from the previous index. It returns nil if there are no pitfalls.
func indexOf(list []*control.Pitfall, old *index) *index {
	if len(list) == 0 {
		return nil
	}
	x := &index{fleets: map[string]*fleetIndex{}, items: make(map[*control.Pitfall]*item, len(list))}
	for _, p := range list {
		var i *item
		if old != nil {
			i = old.items[p]
		}
		if i == nil {
			i = itemOf(p)
		}
		x.items[p] = i
		f := x.fleets[p.Fleet]
		if f == nil {
			f = &fleetIndex{map[string][]*item{}, map[uint64][]*item{}}
			x.fleets[p.Fleet] = f
		}
		if p.Capability != "" {
			f.capability[p.Capability] = append(f.capability[p.Capability], i)
		}
		for _, w := range i.tool {
			f.tool[w] = append(f.tool[w], i)
		}
	}
	for _, f := range x.fleets {
		keepMostReported(f.capability)
		keepMostReported(f.tool)
	}
	return x
}

func keepMostReported[K comparable](lists map[K][]*item) {
	for k, l := range lists {
		slices.SortFunc(l, (*item).before)
		lists[k] = slices.Clone(l[:min(len(l), perKey)])
	}
}

func (x *item) before(o *item) int {
	return cmp.Or(cmp.Compare(o.Reports, x.Reports), cmp.Compare(o.LastMillis, x.LastMillis), cmp.Compare(x.ID, o.ID))
}

// Warn attaches the relevant pitfalls to each of an agent's leases. They come from the task's fleet,
// except that a pool agent, which may not read that fleet's pitfalls, gets those of its own.
func (n *Pitfalls) Warn(agent string, leases []api.Lease) {
	if x := n.index.Load(); x != nil {
		x.attach(n.fleets.LocalHome(agent).Pool(), leases)
	}
}

// attach adds pitfalls to leases. pool is the fleet that their agent is dedicated to, if any.
func (x *index) attach(pool string, leases []api.Lease) {
	for i := range leases {
		if f := x.fleets[cmp.Or(pool, leases[i].FleetID)]; f != nil {
			leases[i].Pitfalls = append(leases[i].Pitfalls, f.fit(&leases[i])...)
		}
	}
}

type scored struct {
	*item
	points int
}

// fit returns the pitfalls most relevant to a lease's task.
func (f *fleetIndex) fit(l *api.Lease) (out []api.Pitfall) {
	capability := l.Action + ":" + l.Target
	words := wordsOf(taskWords, capability, l.Description[:min(len(l.Description), taskTextBytes)])
	best := make([]scored, 0, 2*perKey)
	look := func(x *item) {
		if slices.ContainsFunc(best, func(s scored) bool { return s.item == x }) {
			return
		}
		s := scored{x, min(x.words.shared(words), maxSharedWords)}
		if x.Capability == capability {
			s.points += sameCapability
		}
		if len(x.tool) > 0 && x.tool.shared(words) == len(x.tool) {
			s.points += namesTool
		}
		if s.points >= namesTool {
			best = append(best, s)
		}
	}
	for _, x := range f.capability[capability] {
		look(x)
	}
	for _, w := range words {
		for _, x := range f.tool[w] {
			look(x)
		}
	}
	if len(best) == 0 {
		return nil
	}
	slices.SortFunc(best, func(a, b scored) int { return cmp.Or(cmp.Compare(b.points, a.points), a.before(b.item)) })
	out = make([]api.Pitfall, 0, perLease)
	for _, s := range best[:min(len(best), perLease)] {
		out = append(out, s.shown)
	}
	return out
}
