package credential

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/spec"
)

// leaseAdvice returns a warning and its remedy if callers can bypass a credential's per-task controls.
//
// Tool approvals, data classes and per-task budget limits depend on the task that makes a call, but by default a call
// need not identify its task. For example, such a call might not count against its task's token limit. A credential
// that is stored with --while lease rejects these calls.
//
// Both results are empty if the credential already has that setting, if no control depends on the task, or before
// ledger format 7, which the setting needs.
func (n *Credentials) leaseAdvice(x *control.Credential) (reason, remedy string) {
	var controls string
	switch {
	case x.NeedsLease || n.FormatOf(spec.ControlShard) < ledger.Format7:
		return "", ""
	case isMCP(x):
		controls = "the approval and erasure of tool calls"
	case len(x.DataClasses) > 0 || x.ResultClass != "":
		controls = "data classes"
	case slices.ContainsFunc(n.Budgets(), func(b *control.Budget) bool { return limitsTasks(b, x) }):
		controls = "a budget's limits"
	default:
		return "", ""
	}
	return controls + " depend on the calling task, but a call need not name its task",
		"once all of its clients send task API keys, run quorate credential put " + x.Name + " --keep --while lease"
}

// limitsTasks reports whether a budget counts a credential's calls by their task.
func limitsTasks(b *control.Budget, x *control.Credential) bool {
	servesModels := modelAPIOf(x) != "" && modelAPIOf(x) != metering.NoAPI
	coversCredential := b.Credential == x.Name || b.Credential == "" && servesModels
	coversFleet := b.Fleet == "" || x.Fleet == "" || b.Fleet == x.Fleet
	byTask := b.Limit(control.MeterTaskTokens) > 0 || b.Limit(control.MeterTaskNano) > 0 || !b.Extension.Task.IsZero()
	return coversCredential && coversFleet && byTask
}

// checkUnnamedCalls adds a health warning for each credential that should refuse unnamed calls.
func (n *Credentials) checkUnnamedCalls(add route.AddCheck) {
	all := *n.all.Load()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if reason, remedy := n.leaseAdvice(all[name].Credential); reason != "" {
			add.About(route.Subject{Object: name})(route.LayerCommunication, "unnamed calls of credential", route.CheckWarn, remedy, "%s", reason)
		}
	}
}
