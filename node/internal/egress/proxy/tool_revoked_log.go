package proxy

// Revoked leases are kept in memory, so they are lost while their node is down and after it has restarted. The audit log
// then stands in. It names the holder of each lease that was revoked, and records that holder's late outcome as refused.
// If the ledger itself cancels a task, such as a child, only the holder's next refused renewal names the lease.

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

var (
	revokingVerbs = []string{ledger.VerbCancel, ledger.VerbTimeout, ledger.VerbExpire}
	outcomeVerbs  = []string{ledger.VerbComplete, ledger.VerbFail, ledger.VerbRelease, ledger.VerbDoubt, ledger.VerbSuspend}
)

// AuditSource returns a page of audit records.
type AuditSource func(context.Context, api.AuditFilter) (api.RecordPage, error)

// forgottenLeases caches the revoked leases of all agents on tasks that were created before this node started.
type forgottenLeases struct {
	list  []lease.ActiveTask // read-only
	until int64
}

// forgottenHere returns the revoked leases that this node may have granted before it started. The result is read-only.
func (n *Proxy) forgottenHere(ctx context.Context) ([]lease.ActiveTask, error) {
	uptime := time.Since(n.started)
	if uptime >= lease.MinRevokedFor {
		return nil, nil
	}
	if cached := n.forgotten.Load(); cached != nil && n.NowMillis() < cached.until {
		return cached.list, nil
	}
	startMillis := n.LedgerMillis() - uptime.Milliseconds()
	list, err := n.revokedInLog(ctx, "")
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(h lease.ActiveTask) bool { return h.ID.Millis() > startMillis })
	n.forgotten.Store(&forgottenLeases{list: list, until: n.NowMillis() + entitledMillis})
	return list, nil
}

// revokedInLog returns the recently revoked leases whose holders have reported no outcome. An empty agent matches all.
func (n *Proxy) revokedInLog(ctx context.Context, agent string) (list []lease.ActiveTask, _ error) {
	for _, verb := range revokingVerbs {
		err := n.eachRecentLease(ctx, verb, agent, func(h lease.ActiveTask, _ string) { list = append(list, h) })
		if err != nil {
			return nil, err
		}
	}
	reported := map[lease.ActiveTask]bool{}
	err := n.eachRecentLease(ctx, ledger.VerbRefused, agent, func(h lease.ActiveTask, verb string) {
		if slices.Contains(outcomeVerbs, verb) {
			reported[h] = true
		} else if verb == "renew" {
			list = append(list, h)
		}
	})
	return slices.DeleteFunc(list, func(h lease.ActiveTask) bool { return reported[h] }), err
}

// eachRecentLease visits the records of a verb that name a lease, in all fleets.
func (n *Proxy) eachRecentLease(ctx context.Context, verb, agent string, visit func(h lease.ActiveTask, detail string)) error {
	since := time.UnixMilli(n.LedgerMillis()).Add(-lease.MinRevokedFor)
	filter := api.AuditFilter{Verb: verb, AgentID: agent, From: since, Shard: -1, Limit: api.MaxPage}
	for {
		page, err := n.audit(api.WithCaller(ctx, api.Caller{}), filter)
		if err != nil {
			return err
		}
		for i := range page.Records {
			r := &page.Records[i]
			if id, err := ledger.ParseTaskID(r.TaskID); err == nil && r.AgentID != "" {
				visit(lease.ActiveTask{ID: id, Agent: r.AgentID, Epoch: r.Epoch}, r.Detail)
			}
		}
		filter.Cursor = page.NextCursor
		if filter.Cursor == "" {
			return nil
		}
	}
}
