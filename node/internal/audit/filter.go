package audit

import (
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
)

// verbs lists the verbs that this release and all earlier ones record.
var verbs = []string{
	ledger.VerbSubmit, ledger.VerbComplete, ledger.VerbFail, ledger.VerbExpire, ledger.VerbDue, ledger.VerbTimeout,
	ledger.VerbCancel, ledger.VerbRetry, ledger.VerbDeclare, ledger.VerbLease, ledger.VerbRelease, ledger.VerbStolen,
	ledger.VerbApprove, ledger.VerbReject, ledger.VerbHold, ledger.VerbResolve, ledger.VerbDoubt, ledger.VerbCheckpoint,
	ledger.VerbSnapshot, ledger.VerbVerified, ledger.VerbRollback, ledger.VerbRolledBack, ledger.VerbSaga,
	ledger.VerbDependency, ledger.VerbRefused, ledger.VerbClusterInit, ledger.VerbNodeUp, ledger.VerbNodeRemove,
	ledger.VerbPlacementInit, ledger.VerbNodeAdmit, ledger.VerbNodeUninvite, ledger.VerbNodeJoin, ledger.VerbNodeState,
	ledger.VerbNodeRetire, ledger.VerbNodeReplace, ledger.VerbReplicationSet, ledger.VerbGrowth, ledger.VerbFence,
	ledger.VerbAgentRegister, ledger.VerbAgentState, ledger.VerbAgentDeregister, ledger.VerbClusterRestored,
	ledger.VerbAuditFormat, ledger.VerbFormat, ledger.VerbClockStep, ledger.VerbNodeKey, ledger.VerbErase, ledger.VerbEvict,
	ledger.VerbFleetRetention, ledger.VerbCompliance, ledger.VerbPackPut, ledger.VerbPackRemove, ledger.VerbFleetBind,
	ledger.VerbTokenPut, ledger.VerbTokenRemove, ledger.VerbClusterRekey, ledger.VerbIdentityPut, ledger.VerbIdentityRotate,
	ledger.VerbIdentityState, ledger.VerbAgentPermit, ledger.VerbAgentOpinion, ledger.VerbStep, ledger.VerbStepOpen,
	ledger.VerbSuspend, ledger.VerbResume, ledger.VerbDismiss, ledger.VerbKeySend, ledger.VerbKeyDelete, ledger.VerbVerdict,
	ledger.VerbHandoffOffered, ledger.VerbHandoffQueued, ledger.VerbHandoffAccepted, ledger.VerbHandoffRefused,
	ledger.VerbHandoffWithdrawn, ledger.VerbHandoffEnded, ledger.VerbReserve, ledger.VerbReserveLine,
	ledger.VerbReserveProlong, ledger.VerbReserveEnd, ledger.VerbReserveExpire, ledger.VerbReservePass, ledger.VerbPitfall,
	ledger.VerbPitfallRemove, ledger.VerbMessage, ledger.VerbMessageRead, ledger.VerbMessageEnd, ledger.VerbLeaderStand,
	ledger.VerbLeaderElect, ledger.VerbLeaderRenew, ledger.VerbLeaderEnd, ledger.VerbCredentialPut,
	ledger.VerbCredentialRemove, ledger.VerbBudgetPut, ledger.VerbBudgetRemove, ledger.VerbBudgetOverride, ledger.VerbChargeAdjust,
	ledger.VerbBudgetSpent, ledger.VerbCredentialUse, ledger.VerbCertify, ledger.VerbCertificateEnd, ledger.VerbOutletPut,
	ledger.VerbOutletRemove, ledger.VerbChecked, ledger.VerbGatePut, ledger.VerbGateRemove, ledger.VerbBlueprintPut,
	ledger.VerbBlueprintRemove, ledger.VerbRestorePoint, ledger.VerbFleetAutonomy, ledger.VerbFleetRequirements,
	ledger.VerbFleetReservations, ledger.VerbAgentOwner, ledger.VerbResourcePut, ledger.VerbResourceDelete,
	ledger.VerbReport, ledger.VerbBackup, ledger.VerbBackupFailed, ledger.VerbNote, ledger.VerbOwnerChange,
	ledger.VerbScheduleSkip, ledger.VerbVerificationEnd,
}

// checkVerb refuses a filter whose verb is unknown, because an empty result would suggest that nothing happened. A
// verb is known if this release records it, or if the log has a record with it, which a later release has written.
func (n *Audit) checkVerb(ctx context.Context, f *api.AuditFilter) error {
	if exact(f.Verb) == "" || slices.Contains(verbs, f.Verb) {
		return nil
	}
	probe := api.AuditFilter{Verb: f.Verb, Shard: -1}
	list, _, _ := terms(&probe) // it has no field that can be invalid
	for more := true; more; more = probe.Cursor != "" {
		page, err := n.find(ctx, probe, list, 1)
		if err != nil || len(page.Records) > 0 {
			return err
		}
		probe.Cursor = page.NextCursor
	}
	return problem.BadParameter.Errorf("verb %.80q is not an audit verb, such as submit, approve or complete", f.Verb).
		WithHint("to select tasks by their action, use the parameter action, or --can 'ACTION:*'")
}

// exact returns a filter's value if it is a name, and "" if it is a pattern, which no index can look up.
func exact(value string) string {
	if pattern.Has(value) {
		return ""
	}
	return value
}

// withoutPatterns returns a filter that selects at least the records of f, also on a node of an earlier release.
func withoutPatterns(f api.AuditFilter) api.AuditFilter {
	f.Verb = exact(f.Verb)
	f.Action = exact(f.Action)
	f.Target = exact(f.Target)
	return f
}

// matches reports whether a record's field has a filter's value or matches its pattern.
func matches(want, have string) bool {
	return want == "" || want == have || have != "" && pattern.Has(want) && pattern.Match(want, have)
}

// Selects reports whether a record matches a filter whose guarantee level has its native name.
func Selects(f *api.AuditFilter, r *api.Record) bool { return selects(f, r) }

func selects(f *api.AuditFilter, r *api.Record) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	action := matches(f.Action, r.Action) || task.ActionCovers(f.Action, r.Action)
	return strings.Contains(r.Detail, f.Detail) && is(f.AgentID, r.AgentID) && matches(f.Verb, r.Verb) && is(f.TaskID, r.TaskID) && is(f.FleetID, r.FleetID) &&
		is(f.SessionID, r.SessionID) && action && matches(f.Target, r.Target) &&
		is(f.GuaranteeLevel, r.Guarantee) && (f.RegulationRef == "" || slices.Contains(r.RegulationRefs, f.RegulationRef)) &&
		(f.From.IsZero() || !r.Time.Before(f.From)) && (f.To.IsZero() || r.Time.Before(f.To)) && (f.Person == "" || involves(r, f.Person))
}

// involves reports whether a person acted in a record, or is behind the task that it creates.
func involves(r *api.Record, person string) bool {
	people := slices.Concat([]string{r.Actor, r.Approver}, r.Requesters, r.Creators, r.Sponsors)
	return slices.ContainsFunc(people, func(name string) bool { return ledger.SameActor(name, person) })
}
