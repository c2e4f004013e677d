package audit

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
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

// OfPurgedFleet reports whether a record belongs to a purged fleet, and is therefore hidden from a caller.
func (n *Audit) OfPurgedFleet(c *api.Caller, r *ledger.Record) bool {
	return fleet.HiddenPurge(n.Router, c, r.Fleet).OwnsRecord(r.Shard, r.Seq, r.StartedMillis)
}

// hidesPurgedFleets reports whether the records of any purged fleet are hidden from a caller.
func (n *Audit) hidesPurgedFleets(c *api.Caller) (hides bool) {
	n.Control.View(func(control *control.Control) { hides = control.HasPurgedFleets() && !fleet.SeesPurged(c) })
	return hides
}

// Header returns the fields of a rendered record that decide who may read it.
func Header(r *api.Record) *ledger.Record {
	h := &ledger.Record{Shard: r.Shard, Seq: r.Seq, Verb: r.Verb, Fleet: r.FleetID}
	if !r.StartedAt.IsZero() {
		h.StartedMillis = r.StartedAt.UnixMilli()
	}
	return h
}

// mayRead reports whether a caller may read a record. Every route that returns records applies it.
func (n *Audit) mayRead(c *api.Caller, r *ledger.Record) bool {
	administrative := r.Shard == spec.ControlShard && !slices.Contains(activityVerbs, r.Verb)
	switch {
	case administrative && !mayAudit(c):
		return false
	case r.Fleet != "":
		return c.Sees(r.Fleet) && !n.OfPurgedFleet(c, r)
	}
	// A record without a fleet can still name a fleet's object, unless it is about a node or a shared agent.
	return !c.Confined() || c.Fleet == "" && r.Shard == spec.ControlShard && !administrative
}

// readable is like [Audit.Audit], but omits the records that the caller may not read.
func (n *Audit) readable(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	c := api.CallerOf(ctx)
	page, err := n.Audit(ctx, f)
	page.Records = slices.DeleteFunc(page.Records, func(r api.Record) bool { return !n.mayRead(&c, Header(&r)) })
	return page, err
}

// exportReadable is like [Audit.ExportAudit], but omits the records that the caller may not read.
func (n *Audit) exportReadable(ctx context.Context, in ExportInput) error {
	c := api.CallerOf(ctx)
	return n.ExportAudit(ctx, in.Filter, func(r api.Record) error {
		if !n.mayRead(&c, Header(&r)) {
			return nil
		}
		return in.Each(r)
	})
}
