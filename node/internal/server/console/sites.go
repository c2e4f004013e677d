package console

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/sites"
)

type siteList struct {
	api.SiteList
	Err     *api.Error
	Offline int
}

// siteOrder ranks the states of sites, so that those that need attention come first.
var siteOrder = map[string]int{api.SiteOffline: 0, api.SiteNew: 1, api.SiteOnline: 2}

func (v *visit) sites() (*page, error) {
	var l siteList
	l.SiteList, l.Err = load(v, sites.ListOp, ops.None{})
	slices.SortStableFunc(l.Sites, func(a, b api.Site) int { return cmp.Compare(siteOrder[a.State], siteOrder[b.State]) })
	for _, s := range l.Sites {
		if s.State == api.SiteOffline {
			l.Offline++
		}
	}
	return &page{Name: "sites", View: "sites", Title: "Sites", Body: l}, nil
}

// HasSites reports whether the caller may see a site. The doctor checks them only then.
func (f *frame) HasSites() bool {
	return slices.ContainsFunc(f.Doctor.Checks, func(c api.DoctorCheck) bool { return c.Name == health.CheckSites })
}

// The overview has one item for all offline sites, so its other sections omit links and the tasks that wait for them.
// If those fill a short list, a full page is read instead.

func (n *needs) loadDoubt(v *visit) *api.Error {
	filter := api.TaskFilter{States: []string{"unknown"}, Limit: needShown}
	p, e := v.loadTasks(filter)
	if p.NextCursor != "" && slices.ContainsFunc(p.Tasks, v.isRoutineUnknown) {
		filter.Limit = api.MaxPage
		p, e = v.loadTasks(filter)
	}
	inDoubt := slices.DeleteFunc(p.Tasks, v.isRoutineUnknown)
	n.routineUnknown = len(p.Tasks) - len(inDoubt)
	n.Doubt = inDoubt[:min(len(inDoubt), needShown)]
	n.Verifiers = v.verificationsOf(n.Doubt)
	return e
}

func (n *needs) loadSilent(v *visit) *api.Error {
	filter := api.AgentFilter{State: api.AgentUnresponsive, FleetID: v.who.Fleet, Limit: needShown}
	p, e := load(v, directory.ListOp, filter)
	if p.NextCursor != "" && slices.ContainsFunc(p.Agents, isLink) {
		filter.Limit = api.MaxPage
		p, e = load(v, directory.ListOp, filter)
	}
	silent := slices.DeleteFunc(p.Agents, isLink)
	n.Silent = silent[:min(len(silent), needShown)]
	return e
}

func isLink(a api.Agent) bool {
	return slices.ContainsFunc(a.Capabilities, func(c api.Capability) bool {
		return c.Action == api.CarrierAction && a.AgentID == sites.AgentOf(c.Target)
	})
}
