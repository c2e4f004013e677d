package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/sites"
)

// slowTake is the wait after which a link that is online, and has room, is assumed to be held back by its receiver. Only
// the link knows that for certain.
const slowTake = time.Minute

// whyLinked replaces the explanation of a task that depends on a link. It returns the layer that blocks the task, or 0,
// and whether the task is such a task.
func (n *Health) whyLinked(ctx context.Context, w *api.Why, t *api.Task) (layer int, linked bool) {
	links := n.sites.Index()
	capability := t.Action + ":" + t.Target
	holder := links.OfAgent(t.AgentID)
	switch carrying := links.OfAgent(sites.AgentOf(t.Target)); {
	case links.Empty() || t.CompletedAt != nil:
		return 0, false
	case t.Action == api.CarrierAction && carrying != nil && carrying.Fleet == t.FleetID:
		return whyCarrier(w, t, n.currentLink(ctx, carrying)), true
	case t.AwaitsLink && holder != nil && t.State == "unknown":
		return whyUnreported(w, t, n.currentLink(ctx, holder)), true
	case t.AwaitsLink && holder != nil:
		return whyHeld(w, t, n.currentLink(ctx, holder)), true
	case t.State != "ready" || t.SelfLeased || n.hasLocalAgent(links, t.FleetID, capability):
		return 0, false
	}
	if l := links.Taker(t.FleetID, capability); l != nil && !n.whyDistrusted(ctx, new(api.Why), t) {
		return n.whyUntaken(w, t, n.currentLink(ctx, l)), true
	}
	if l := links.Excluder(t.FleetID, capability); l != nil {
		w.Details = append(w.Details, w.Summary, "restart its link with this capability in --take, or submit the task to another fleet")
		w.Summary = fmt.Sprintf("waits: %s does not take %s", linkName(l), capability)
		if len(l.Take) > 0 {
			w.Summary += "; it takes " + joinFirst(slices.Clone(l.Take))
		}
		return route.LayerDiscovery, true
	}
	return 0, false
}

// hasLocalAgent reports whether a healthy agent other than a link could take a task.
func (n *Health) hasLocalAgent(links sites.Index, fleet, capability string) bool {
	return slices.ContainsFunc(n.eligibility.Serving(fleet), func(a control.Agent) bool {
		return a.State == control.AgentHealthy && links.OfAgent(a.ID) == nil && able(a.Capabilities, capability)
	})
}

// currentLink returns a link of the local replica as the list of sites shows it.
func (n *Health) currentLink(ctx context.Context, local *sites.Link) *sites.Link {
	links, _ := n.sites.Links(ctx) // a missing shard only lowers the counts
	if i := slices.IndexFunc(links, func(l sites.Link) bool { return l.Name == local.Name }); i >= 0 {
		return &links[i]
	}
	return local
}

// layerOfLink returns the layer of a task that needs a link's next message.
func layerOfLink(l *sites.Link) int {
	if isAbsent(l) {
		return route.LayerCommunication
	}
	return 0
}

// whyUntaken explains a ready task that a link would take.
func (n *Health) whyUntaken(w *api.Why, t *api.Task, l *sites.Link) (layer int) {
	w.Summary = fmt.Sprintf("waits for %s, which %s", linkName(l), linkState(l))
	w.Details = []string{fmt.Sprintf("the link has %d waiting and %d held tasks", l.Waiting, l.Held)}
	receiver := "the site"
	if l.AtSite {
		receiver = "the hub"
	}
	switch {
	case isAbsent(l):
		return route.LayerCommunication
	case l.Held >= api.MaxLinkHeld:
		w.Summary += fmt.Sprintf(", but holds its limit of %d tasks of one capability, or %d in all", api.MaxLinkHeld, api.MaxLinkHeldTotal)
		w.Details = append(w.Details, "it takes more as their copies end at "+receiver)
		return route.LayerCoordination
	case spec.TimeOf(n.LedgerMillis()).Sub(t.UpdatedAt) > slowTake:
		w.Summary += ", but has not taken it: " + receiver + " is probably full, a backlog is still crossing, or the link has just gone down"
		w.Details = append(w.Details, "a link takes no tasks while the disk, memory or quota of "+receiver+" is full; the link's log has that error")
		return route.LayerCoordination
	}
	return 0
}

// whyHeld explains a task that a link has taken.
func whyHeld(w *api.Why, t *api.Task, l *sites.Link) (layer int) {
	since := t.UpdatedAt
	if t.AssignedAt != nil {
		since = *t.AssignedAt
	}
	w.Summary = fmt.Sprintf("has been held since %s by %s, which %s", since.Format(time.RFC3339), linkName(l), linkState(l))
	w.Details = []string{"its lease does not expire: the task stays open until the link reports, and ends as its copy ends"}
	var progress api.CopyProgress
	if json.Unmarshal(t.Progress, &progress) != nil || progress.Copy == "" {
		return layerOfLink(l)
	}
	w.Summary += "; " + progress.Copy
	switch {
	case isAbsent(l):
		return route.LayerCommunication
	case sites.AwaitsApproval(progress):
		return route.LayerGovernance
	}
	return route.LayerCoordination
}

// whyUnreported explains an effect that is unknown until its link reports.
func whyUnreported(w *api.Why, t *api.Task, l *sites.Link) (layer int) {
	cause := "was restored from a backup"
	if t.CancelRequested {
		cause = "was cancelled"
	}
	w.Summary = fmt.Sprintf("%s, and waits for the report of %s, which %s", cause, linkName(l), linkState(l))
	w.Details = []string{"its copy may have run, or may still run; the task ends by itself when the link reports what happened"}
	if isAbsent(l) {
		return route.LayerCommunication
	}
	return route.LayerCoordination
}

// whyCarrier explains an unfinished carrier. The details of a suspended one already name its copy.
func whyCarrier(w *api.Why, t *api.Task, l *sites.Link) (layer int) {
	var in api.CarrierInput
	_ = json.Unmarshal(t.Input, &in) // the link closes a carrier that names no task
	origin := "site " + l.Name
	if l.AtSite {
		origin = "the hub"
	}
	waits := "it " + w.Summary
	if !t.Suspended {
		waits = fmt.Sprintf("it waits for %s, which %s", linkName(l), linkState(l))
		w.Details = nil
		layer = layerOfLink(l)
	}
	w.Summary = fmt.Sprintf("is a carrier: it keeps the copy of task %s of %s, until the link has reported its result", in.TaskID, origin)
	w.Details = slices.Insert(w.Details, 0, waits, "it needs no worker")
	return layer
}

// whyCopyFailed says where a task can be retried, if a link has reported its failure.
func (n *Health) whyCopyFailed(t *api.Task) []string {
	failed := t.State == "failed" || t.State == "timed_out" || t.State == "rolled_back"
	switch {
	case !failed || n.sites.Index().OfAgent(t.AgentID) == nil:
		return nil
	case sites.CanFollow(t):
		return []string{"it was sent to a linked cluster; retry it here, or retry its copy there if both clusters and the link are upgraded"}
	}
	return []string{"it was sent to a linked cluster; a retry of its copy there cannot complete it, because it has a parent, a rollback or a quality gate"}
}
