package report

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

// removal is the first time that a pack for the regulation was unbound from a fleet or replaced. A weaker
// replacement leaves no period without a pack, and no decision for the actions that it ignores. The report
// finds those actions by the triggers of the removed pack.
type removal struct {
	pack string
	at   int64
}

// removals returns the removals of a fleet's packs, oldest first.
func (h *history) removals(fleet string) (list []removal) {
	bound := map[source][]string{}
	for _, b := range h.bindings {
		if b.fleet != fleet && b.fleet != control.EveryFleet {
			continue
		}
		packs := appendNew(nil, strings.Split(b.packs, ",")...)
		for _, name := range bound[b.source] {
			if !slices.Contains(packs, name) && h.scope.governs(name) && !slices.ContainsFunc(list, func(x removal) bool { return x.pack == name }) {
				list = append(list, removal{name, b.at})
			}
		}
		bound[b.source] = packs
	}
	return list
}

// removedPack returns the latest pack that was removed before a record, and that has a rule for the regulation
// which selects the record's action. It returns "" if there is none.
func (h *history) removedPack(r *ledger.Record) string {
	action, target, _ := strings.Cut(r.Capability, ":")
	for _, x := range slices.Backward(h.of(r.Fleet).removed) {
		p := h.scope.packs[x.pack]
		if p == nil || x.at > r.TimeMillis || !p.Selects(action, target, r.Classification) {
			continue
		}
		if h.scope.covers(x.pack) || slices.ContainsFunc(p.CitationsFor(action, target, r.Classification), h.scope.covers) {
			return x.pack
		}
	}
	return ""
}

// escaped returns the removed pack that would have evaluated a task that was requested in the period, or "".
func (s *scan) escaped(a *action) string {
	i := slices.IndexFunc(a.records, creates)
	if i < 0 || !s.requested(a.id) {
		return ""
	}
	return s.history.removedPack(a.records[i])
}

// unreadableRemovals returns the packs that were removed in the period and whose text is unknown.
func (h *history) unreadableRemovals() (names []string) {
	for _, f := range h.fleets {
		for _, x := range f.removed {
			if h.scope.packs[x.pack] == nil && x.at >= h.from && x.at <= h.to {
				names = appendNew(names, x.pack)
			}
		}
	}
	slices.Sort(names)
	return names
}
