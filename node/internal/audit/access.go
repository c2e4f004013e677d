package audit

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/spec"
)

// activityVerbs lists the control shard's records that report a change that every role can also
// observe by polling. A verb that is not listed requires the role auditor.
var activityVerbs = []string{
	ledger.VerbAgentRegister, ledger.VerbAgentState, ledger.VerbAgentDeregister, ledger.VerbAgentPermit, ledger.VerbAgentOpinion,
	ledger.VerbIdentityPut, ledger.VerbIdentityRotate, ledger.VerbIdentityState, ledger.VerbCertify, ledger.VerbCertificateEnd,
	ledger.VerbLeaderStand, ledger.VerbLeaderElect, ledger.VerbLeaderRenew, ledger.VerbLeaderEnd,
	ledger.VerbPitfall, ledger.VerbPitfallRemove, ledger.VerbBudgetSpent,
	ledger.VerbNodeUp, ledger.VerbNodeJoin, ledger.VerbNodeState, ledger.VerbNodeRemove, ledger.VerbNodeRetire, ledger.VerbClusterRestored,
}

// mayAudit reports whether a caller may read administrative records, and the values of controls.
func mayAudit(c *api.Caller) bool { return c.Known != api.KnownToken || ops.HasScope(c, ops.Audit) }

// mayRead reports whether a caller may read a record. Every route that returns records applies it.
func mayRead(c *api.Caller, shard uint32, verb, fleet string) bool {
	administrative := shard == spec.ControlShard && !slices.Contains(activityVerbs, verb)
	switch {
	case administrative && !mayAudit(c):
		return false
	case fleet != "":
		return c.Sees(fleet)
	}
	// A record without a fleet can still name a fleet's object, unless it is about a node or a shared agent.
	return !c.Confined() || c.Fleet == "" && shard == spec.ControlShard && !administrative
}

// readable is like [Audit.Audit], but omits the records that the caller may not read.
func (n *Audit) readable(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	c := api.CallerOf(ctx)
	page, err := n.Audit(ctx, f)
	page.Records = slices.DeleteFunc(page.Records, func(r api.Record) bool { return !mayRead(&c, r.Shard, r.Verb, r.FleetID) })
	return page, err
}

// exportReadable is like [Audit.ExportAudit], but omits the records that the caller may not read.
func (n *Audit) exportReadable(ctx context.Context, in ExportInput) error {
	c := api.CallerOf(ctx)
	return n.ExportAudit(ctx, in.Filter, func(r api.Record) error {
		if !mayRead(&c, r.Shard, r.Verb, r.FleetID) {
			return nil
		}
		return in.Each(r)
	})
}
