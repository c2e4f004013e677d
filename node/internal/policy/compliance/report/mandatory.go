package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// lapse is a period in which a fleet had no pack for a regulation that its manifest made mandatory.
type lapse struct {
	compliance.Mandate
	from, to int64
	// reported is true if a task was created in the period, or if it lasts until the report's end. The time between
	// binding a manifest and binding its packs is otherwise harmless.
	reported bool
}

// lapses returns a fleet's lapses within the report's period.
func (h *history) lapses(fleet string) (list []*lapse) {
	bound := map[source]string{}
	open := map[string]*lapse{} // by regulation
	for _, b := range h.bindings {
		if b.fleet != fleet && b.fleet != control.EveryFleet || b.at > h.to {
			continue
		}
		bound[b.source] = b.packs
		still := map[string]*lapse{}
		for _, m := range h.scope.uncovered(slices.Sorted(maps.Values(bound))) {
			x := open[m.Regulation]
			if x == nil {
				x = &lapse{Mandate: m, from: max(b.at, h.from), to: h.to, reported: true}
				list = append(list, x)
			}
			still[m.Regulation] = x
		}
		for regulation, x := range open {
			if still[regulation] == nil {
				x.to = b.at
				x.reported = false
			}
		}
		open = still
	}
	return slices.DeleteFunc(list, func(x *lapse) bool { return x.to < x.from })
}

// uncovered returns the mandatory regulations that no pack covers. Each binding is a comma-separated list of packs.
func (s *scope) uncovered(bindings []string) []compliance.Mandate {
	var packs []*compliance.Pack
	var unread []string
	for name := range strings.SplitSeq(strings.Join(bindings, ","), ",") {
		if p := s.packs[name]; p != nil {
			packs = append(packs, p)
		} else if name != "" {
			unread = append(unread, name)
		}
	}
	return compliance.Uncovered(packs, unread...)
}

// noteCreation marks the lapses in which a task was created.
func (f *fleetHistory) noteCreation(at int64) {
	for _, x := range f.lapses {
		x.reported = x.reported || x.from <= at && at <= x.to
	}
}

// maxLapses limits the lapses that a report describes for one regulation.
const maxLapses = 5

// lapseCaveats returns a caveat for each mandatory regulation without a pack. inScope is true if the report is about
// one of them, or about its manifest.
func (h *history) lapseCaveats() (list []string, inScope bool) {
	periods := map[string][]string{} // by regulation
	for _, fleet := range slices.Sorted(maps.Keys(h.fleets)) {
		for _, x := range h.fleets[fleet].lapses {
			if !x.reported {
				continue
			}
			inScope = inScope || h.scope.concerns(x.Mandate)
			period := fmt.Sprintf("fleet %s (manifest %s) from %s to %s UTC", fleet, x.Manifest, stamp(time.UnixMilli(x.from)), stamp(time.UnixMilli(x.to)))
			periods[x.Regulation] = append(periods[x.Regulation], period)
		}
	}
	for _, regulation := range slices.Sorted(maps.Keys(periods)) {
		described := periods[regulation]
		if more := len(described) - maxLapses; more > 0 {
			described = append(described[:maxLapses], plural(more, "further period"))
		}
		list = append(list, fmt.Sprintf("The regulation %.80s is mandatory, but no rule pack covered it in %s.", regulation, strings.Join(described, "; ")))
	}
	return list, inScope
}

func (s *scope) concerns(m compliance.Mandate) bool {
	return compliance.Covers(m.Regulation, s.asked) || compliance.Covers(s.asked, m.Regulation) || compliance.Covers(m.Manifest, s.asked)
}

// mandated returns the mandatory regulation that the report is about, if a fleet has lacked a pack for it.
func (h *history) mandated() string {
	for _, fleet := range slices.Sorted(maps.Keys(h.fleets)) {
		for _, x := range h.fleets[fleet].lapses {
			if compliance.Covers(x.Regulation, h.scope.asked) {
				return x.Regulation
			}
		}
	}
	return ""
}
