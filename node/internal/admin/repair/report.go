package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Metrics returns the repair metrics, which a node also serves while it waits as a gateway.
func (s *State) Metrics() []prometheus.Collector {
	damaged := func() float64 {
		if s.Pending().New == 0 {
			return 0
		}
		return 1
	}
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_l5_data_damaged", Help: "1 from the discovery of damaged data until its repair has finished."}, damaged),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_l5_recent_repairs", Help: "Repairs of damaged files in the last 24 hours."},
			func() float64 {
				return float64(len(slices.DeleteFunc(s.recent(), func(e event) bool { return e.Lost })))
			}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "quorate_l5_scrub_passes_total", Help: "Finished checksum scans of the log, the tables and the journals."},
			func() float64 { return float64(s.passes.Load()) }),
	}
}

// report is a node's part of the health report. It is empty if the node has had no damage.
type report struct {
	Status string `json:"status,omitempty"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"`
}

func (s *Service) report() report {
	const device = "check the storage device if this repeats"
	p, recent := s.Pending(), s.recent()
	waiting, _ := s.waiting.Load().(string)
	var lost, rescues []string
	for _, e := range recent {
		if e.Report != "" {
			rescues = append(rescues, e.Reason)
		} else if e.Lost {
			lost = append(lost, e.Reason)
		}
	}
	switch {
	case p.Swapped:
		return report{route.CheckWarn, "is copying its data from its peers after damage: " + p.Reason, device}
	case p.New != 0 && len(s.r.Others()) == 0:
		return report{route.CheckFail, "has damaged data: " + p.Reason, rescueHint(s.PermitRescue())}
	case p.New != 0 && len(s.r.Others()) < 2:
		return report{route.CheckFail, "has damaged data, and a repair needs three nodes: " + p.Reason, problem.RestoreNode}
	case p.New != 0:
		return report{route.CheckFail, "has damaged data: " + p.Reason, "the repair waits: " + cmp.Or(waiting, "it begins shortly")}
	case len(rescues) > 0:
		return report{route.CheckWarn, "rescued its data after damage: " + strings.Join(rescues, ", then "), "see " + s.path(reportsDir) + ", and " + device}
	case len(lost) > 0:
		return report{route.CheckWarn, "may have lost acknowledged writes that no other node has: " + strings.Join(lost, ", "),
			"check the target systems before clients resubmit recent effects; see quorate help backup"}
	case len(recent) > 0:
		return report{route.CheckWarn, fmt.Sprintf("repaired damaged data (%d in 24 hours); the latest: %s", len(recent), recent[len(recent)-1].Reason), device}
	}
	return report{}
}

// rescueHint returns the remedy for a node without peers, given the result of PermitRescue.
func rescueHint(refusal error) string {
	if refusal != nil {
		return refusal.Error()
	}
	return "the node rescues its intact data at its next start"
}

// Check reports the damage and recent repairs of every member that responds.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	for _, x := range s.r.Members() {
		var r report
		if x.RaftID == s.r.ID.RaftID {
			r = s.report()
		} else if s.r.Peers.Up(x.RaftID) {
			call, cancel := s.r.WithPeerTimeout(ctx, time.Second)
			r, _ = route.CallPeer[struct{}, report](call, s.r, x.RaftID, route.MethodDamage, struct{}{}) // other checks report silent nodes
			cancel()
		}
		if r.Status != "" {
			add(route.LayerCoordination, "damage", r.Status, r.Hint, "%s %s", x.NodeID, r.Detail)
		}
	}
}
