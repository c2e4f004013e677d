package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/pattern"
)

// history follows the rules through the records of the control shard, which come first in an export.
type history struct {
	c        *Config
	scope    *scope
	sees     func(fleet string) bool // nil: all
	from, to int64                   // the period, as far as the cluster existed and the log reaches
	// incomplete is true if records of bindings may be missing, because they are archived or withheld.
	incomplete bool

	bindings   []binding         // oldest first
	current    map[source]string // the packs of the latest binding
	gates      map[string]string // the fleet pattern of each gate
	changes    []change
	valueBytes int // of the changes
	fleets     map[string]*fleetHistory
}

// source is a place that gives packs to a fleet, or to all fleets.
type source struct {
	fleet  string
	pinned bool
}

type binding struct {
	source
	at    int64
	packs string // comma-separated
}

// change is a change of the rules.
type change struct {
	At     time.Time `json:"time"`
	Kind   string    `json:"kind"` // the record's verb
	Text   string    `json:"change"`
	Fleet  string    `json:"fleet_id,omitempty"`
	By     string    `json:"by"`
	Record string    `json:"record"`

	Token   string `json:"token_id,omitempty"`
	Object  string `json:"object,omitempty"`
	Old     string `json:"old,omitempty"`
	New     string `json:"new,omitempty"`
	Omitted string `json:"values_omitted,omitempty"` // the reason

	pack string // for an upload or a deletion
}

// gap is a period in which no pack for the regulation applied to a fleet.
type gap struct {
	Fleet   string    `json:"fleet_id"`
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	Actions int       `json:"actions"`
	Note    string    `json:"note,omitempty"`
}

type fleetHistory struct {
	gaps    []*gap
	removed []removal
	lapses  []*lapse
	listed  bool // the actions in its gaps have rows; otherwise they are only counted
}

// visible reports whether the report covers a fleet.
func (h *history) visible(fleet string) bool {
	return (h.c.Fleet == "" || fleet == h.c.Fleet) && (h.sees == nil || h.sees(fleet))
}

// affects reports whether a rule for a fleet pattern concerns the report. An empty pattern matches all fleets.
func (h *history) affects(fleets string) bool {
	if !pattern.Has(fleets) {
		return fleets == "" || h.visible(fleets)
	}
	return h.c.Fleet == "" || pattern.Match(fleets, h.c.Fleet)
}

// add processes a record of the control shard.
func (h *history) add(r *ledger.Record) {
	if r.Seq == 1 {
		h.from = max(h.from, r.TimeMillis)
	}
	x := change{At: time.UnixMilli(r.TimeMillis).UTC(), Kind: r.Verb, Fleet: r.Fleet, By: r.Actor, Record: recordID(r)}
	shown := h.affects(r.Fleet)
	switch r.Verb {
	case ledger.VerbPackPut:
		h.scope.uploaded(r.Detail, r.RequestDigest)
		x.pack, x.Text = r.Detail, fmt.Sprintf("Pack %s uploaded, SHA-256 %x", r.Detail, r.RequestDigest[:8])
	case ledger.VerbPackRemove:
		x.pack, x.Text = r.Detail, "Pack "+r.Detail+" deleted"
	case ledger.VerbFleetBind:
		x.Text = h.bind(source{fleet: r.Fleet}, r.TimeMillis, r.Detail)
	case ledger.VerbResourcePut, ledger.VerbResourceDelete:
		if ledger.ResourceKindInDetail(r.Detail) != control.FleetResource {
			break
		}
		if r.Verb == ledger.VerbResourceDelete {
			r.Pack = ""
		}
		x.Text = h.bind(source{r.Fleet, true}, r.TimeMillis, r.Pack)
	case ledger.VerbGatePut, ledger.VerbGateRemove:
		x.Text, shown = h.gate(r)
	}
	if r.TimeMillis < h.c.From.UnixMilli() || r.TimeMillis >= h.c.To.UnixMilli() {
		return
	}
	if h.c.version >= 3 && changesControl(r) {
		shown = shown || h.movedAway(r)
		h.describe(&x, r)
	}
	if x.Text != "" && shown {
		h.valueBytes += len(x.Old) + len(x.New)
		h.changes = append(h.changes, x)
	}
}

// bind records a source's new packs, and describes the change if there is one.
func (h *history) bind(s source, at int64, packs string) string {
	before, known := h.current[s]
	if s.pinned && packs == before && (known || !h.incomplete) {
		return ""
	}
	h.current[s], h.bindings = packs, append(h.bindings, binding{s, at, packs})
	text := map[bool]string{false: "Bound", true: "Pinned"}[s.pinned] + " to " + packs
	if packs == "" {
		text = map[bool]string{false: "Unbound", true: "Unpinned"}[s.pinned]
	}
	if before != "" {
		text += "; before: " + before
	}
	return strings.ReplaceAll(text, ",", ", ")
}

// gate describes the change of a gate, and reports whether the gate concerns the report before or after it.
func (h *history) gate(r *ledger.Record) (text string, shown bool) {
	name := strings.TrimPrefix(r.Detail, control.ClassGate+"/")
	before, existed := h.gates[name]
	text = "Gate " + name + " deleted"
	if delete(h.gates, name); r.Verb == ledger.VerbGatePut {
		h.gates[name] = r.Fleet
		text = fmt.Sprintf("Gate %s %s, SHA-256 %x", name, map[bool]string{false: "created", true: "replaced"}[existed], r.ResultDigest[:8])
	}
	if r.Capability == "" { // before format 3, a record does not say which fleet a gate is for
		return text, h.sees == nil
	}
	shown = h.affects(r.Fleet)
	if !shown && existed && h.affects(before) {
		return "Gate " + name + " moved to another fleet", true
	}
	return text + ", for " + r.Capability, shown
}

// finish ends the control shard.
func (h *history) finish() {
	if h.incomplete && h.c.Export == "" {
		h.assumeUnchanged()
	}
	used := map[string]bool{}
	for _, b := range h.bindings {
		for name := range strings.SplitSeq(b.packs, ",") {
			used[name] = used[name] || h.affects(b.fleet)
		}
	}
	hidden := func(pack string) bool {
		visible, bound := used[pack]
		return pack != "" && !visible && (bound || h.sees != nil)
	}
	h.changes = slices.DeleteFunc(h.changes, func(x change) bool { return hidden(x.pack) })
	for i := range h.changes {
		if x := &h.changes[i]; !h.affects(x.Fleet) {
			x.Fleet = "" // a moved control's new fleet
		}
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(used)), slices.Collect(maps.Keys(h.scope.packs))) {
		if h.sees == nil || !hidden(name) {
			h.scope.learn(name)
		}
	}
}

// assumeUnchanged takes the present bindings that have no record as those of the archived time.
func (h *history) assumeUnchanged() {
	var old []binding
	for _, p := range h.c.Packs {
		for i, fleet := range slices.Concat(p.Fleets, p.PinnedIn) {
			s := source{fleet, i >= len(p.Fleets)}
			if _, changed := h.current[s]; changed {
				continue
			}
			if k := slices.IndexFunc(old, func(b binding) bool { return b.source == s }); k >= 0 {
				old[k].packs += "," + p.Name
			} else {
				old = append(old, binding{source: s, packs: p.Name})
			}
		}
	}
	h.bindings = append(old, h.bindings...)
}

// of returns the gaps of a fleet that the report covers.
func (h *history) of(fleet string) *fleetHistory {
	f := h.fleets[fleet]
	if f != nil {
		return f
	}
	f = &fleetHistory{listed: h.c.Fleet != "", removed: h.removals(fleet)}
	if h.c.version >= 5 {
		f.lapses = h.lapses(fleet)
	}
	h.fleets[fleet] = f
	governing, since, note := map[source]bool{}, h.from, ""
	if h.incomplete {
		note = "The log lacks records that could show a pack."
	}
	closeGap := func(at int64) {
		if from, to := max(since, h.from), min(at, h.to); len(governing) == 0 && from <= to {
			f.gaps = append(f.gaps, &gap{Fleet: fleet, From: time.UnixMilli(from).UTC(), To: time.UnixMilli(to).UTC(), Note: note})
		}
	}
	for _, b := range h.bindings {
		switch {
		case b.fleet != fleet && b.fleet != control.EveryFleet:
		case b.packs != "" && slices.ContainsFunc(strings.Split(b.packs, ","), h.scope.governs):
			closeGap(b.at)
			governing[b.source], f.listed = true, true
		case governing[b.source]:
			delete(governing, b.source)
			since = b.at
		}
	}
	if closeGap(h.to); !f.listed && len(f.gaps) > 0 {
		f.gaps[0].Note = strings.TrimSpace(note + " The fleet never had such a pack. A report for this fleet alone lists its actions.")
	}
	return f
}

// during returns the gap that contains a time, or nil. The clock cannot order events of the same millisecond,
// so the bounds count only if inclusive is true.
func (f *fleetHistory) during(at int64, inclusive bool) *gap {
	i, _ := slices.BinarySearchFunc(f.gaps, at, func(g *gap, at int64) int { return cmp.Compare(g.To.UnixMilli(), at) })
	if i == len(f.gaps) {
		return nil
	}
	if g := f.gaps[i]; g.From.UnixMilli() < at && at < g.To.UnixMilli() || inclusive && g.From.UnixMilli() <= at {
		return g
	}
	return nil
}

// gapOf returns the gap in which an action ran, or else the one in which it was submitted if no pack for the
// regulation evaluated it later.
func (h *history) gapOf(a *action, inScope bool) (submitted *gap) {
	f := h.of(a.records[0].Fleet)
	ruled := inScope && slices.ContainsFunc(a.records, func(r *ledger.Record) bool {
		return r.Verb == ledger.VerbCompliance && slices.ContainsFunc(strings.Split(r.Pack, ","), h.scope.governs)
	})
	for _, r := range a.records {
		if !f.listed {
			break
		}
		if g := f.ran(r, !ruled); g != nil {
			return g
		}
		if creates(r) && !ruled {
			submitted = f.during(r.TimeMillis, true)
		}
	}
	return submitted
}

// ran returns the gap in which a record shows an agent at work, or nil.
func (f *fleetHistory) ran(r *ledger.Record, inclusive bool) *gap {
	if !showsWork(r) {
		return nil
	}
	return cmp.Or(f.during(r.TimeMillis, inclusive), f.during(r.StartedMillis, inclusive))
}

// listsGaps reports whether any fleet has a gap whose actions are listed.
func (h *history) listsGaps() bool {
	if h.c.Fleet != "" {
		h.of(h.c.Fleet)
	}
	for _, b := range h.bindings {
		if h.visible(b.fleet) {
			h.of(b.fleet)
		}
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(h.fleets)), func(f *fleetHistory) bool { return f.listed && len(f.gaps) > 0 })
}

// reportedGaps returns the gaps of all fleets that had a pack or a task, oldest first.
func (h *history) reportedGaps() []*gap {
	list := []*gap{}
	for _, f := range h.fleets {
		for _, g := range f.gaps {
			if g.Actions > 0 || f.listed && g.To.After(g.From) {
				list = append(list, g)
			}
		}
	}
	slices.SortFunc(list, func(a, b *gap) int {
		return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Fleet, b.Fleet), a.To.Compare(b.To))
	})
	return list
}
