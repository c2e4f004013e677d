package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/schedule"
)

// LayerPrefix starts the detail that names the failing layer.
const LayerPrefix = "layer to check: "

// whyLayer puts the failing layer first among the details, and adds the command that shows more.
func (n *Health) whyLayer(ctx context.Context, w *api.Why, t *api.Task) {
	problems := n.handoffProblems(t).list
	for _, p := range problems[max(len(problems)-maxAwaitedShown, 0):] {
		w.Details = append(w.Details, fmt.Sprintf("a handoff failed at %s: %s", p.at.Format(time.RFC3339), p.cause))
	}
	layer := n.layerOfTask(ctx, t)
	if layer == 0 {
		return
	}
	nameLayer(w, layer)
	if origin := schedule.OriginOf(t); origin != nil {
		w.Details = append(w.Details, "it is a run of schedule "+origin.Name)
	}
	switch {
	case layer == route.LayerVerification:
		w.Details = append(w.Details, "see the result that was judged: quorate task get "+t.TaskID)
	case layer == route.LayerSession && len(problems) > 0, n.layerOfAgents(t) != 0:
		w.Details = append(w.Details, "see the state and capabilities of each agent: quorate agent list")
	case layer <= route.LayerSession && t.Attempts > 0 && t.LastError != "":
		w.Details = append(w.Details, "see the output of its attempts: quorate task logs "+t.TaskID)
	}
}

// nameLayer puts a layer first among the details, unless it is 0.
func nameLayer(w *api.Why, layer int) {
	if layer != 0 {
		w.Details = slices.Insert(w.Details, 0, fmt.Sprintf(LayerPrefix+"%s (%s)", layerTitle(layer), api.LayerTable()[layer-1].Question))
	}
}

// handoffProblems holds the handoffs of a task that were rejected or refused, or that expired.
type handoffProblems struct {
	list       []handoffProblem // oldest first
	unresolved bool             // no offer has been accepted or opened since the last of them
}

type handoffProblem struct {
	at    time.Time
	cause string
}

func (n *Health) handoffProblems(t *api.Task) (p handoffProblems) {
	var accepted, opened time.Time
	for _, h := range t.Handoffs {
		expired := h.State == api.HandoffEnded && h.AnswerBy != nil && !h.ChangedAt.Before(*h.AnswerBy)
		switch {
		case h.State == api.HandoffRefused || expired:
			p.list = append(p.list, handoffProblem{h.ChangedAt, handoffCause(h.State, h.To, h.Reason)})
		case h.State == api.HandoffAccepted:
			accepted = h.ChangedAt
		case h.Open():
			opened = h.OfferedAt
		}
	}
	for _, f := range n.handoffs.Rejections(t.TaskID) {
		p.list = append(p.list, handoffProblem{spec.TimeOf(f.Millis), f.Cause})
	}
	slices.SortStableFunc(p.list, func(a, b handoffProblem) int { return a.at.Compare(b.at) })
	if k := len(p.list); k > 0 {
		p.unresolved = p.list[k-1].at.After(accepted) && !p.list[k-1].at.Before(opened)
	}
	return p
}

// handoffCause describes an offer that was refused or has expired.
func handoffCause(state, receiver, reason string) string {
	switch {
	case state != api.HandoffRefused:
		return reason
	case reason == "":
		return receiver + " refused it"
	}
	return receiver + " refused it: " + reason
}
