package handoff

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/spec"
)

// An offer or an acceptance that fails a check changes nothing, so the ledger has no trace of it. The node that rejects
// it tells all nodes, which keep it in memory for the health checks and for the explanation of its task.

// maxRejections limits the rejections that a node keeps. The oldest is dropped first.
const maxRejections = 1024

// rejectionCodes lists the errors that prevent a handoff. The others report a repeated, late or unauthorized request.
var rejectionCodes = []string{"context_overflow", "missing_tools", "invalid_handoff", "handoff_to_self", "unknown_receiver",
	"receiver_unable", "receiver_away", "no_receiver"}

type rejection struct {
	streak.Key
	streak.Failure
}

type rejectionLog struct {
	mu   sync.Mutex
	list []rejection // oldest first
}

func (l *rejectionLog) add(r rejection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list[max(len(l.list)+1-maxRejections, 0):], r)
}

// noteRejection tells all nodes about err if it prevents a handoff of the task.
func (n *Handoffs) noteRejection(ctx context.Context, task string, err error) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || !slices.Contains(rejectionCodes, e.Code) {
		return
	}
	t, err := n.tasks.Task(ctx, task, 0)
	if err != nil {
		return // a rejection belongs to the task's fleet
	}
	list := []notification{{Rejection: &rejection{
		streak.Key{Kind: streak.Handoff, Fleet: t.FleetID, Subject: t.Action + ":" + t.Target},
		streak.Failure{Millis: n.LedgerMillis(), Task: t.TaskID, Serial: n.Random(), Final: true,
			Cause: spec.Truncate(e.Code+": "+e.Detail, api.MaxCauseBytes)},
	}}}
	n.handleNotifications(0, list)
	n.NotifyPeers(route.NotifyInbox, list)
}

// Rejections returns the recent offers and acceptances for a task that failed a check, oldest first.
func (n *Handoffs) Rejections(task string) []streak.Failure {
	return n.rejections.after(task, n.LedgerMillis()-streak.Window.Milliseconds()) // a cause must not outlast an erasure
}

func (l *rejectionLog) after(task string, millis int64) (list []streak.Failure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.list {
		if r.Task == task && r.Millis > millis {
			list = append(list, r.Failure)
		}
	}
	return list
}
