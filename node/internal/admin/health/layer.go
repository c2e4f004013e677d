package health

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

func layerTitle(layer int) string { return fmt.Sprintf("L%d %s", layer, api.LayerName(layer)) }

// statedLayer matches the layer in an API error that a handler has passed on, as an SDK's text or as JSON.
var statedLayer = regexp.MustCompile(`\bL([1-7]) (?:[a-z]+: [a-z_]+|[a-z]+_[a-z_]+): |"layer": ?([1-7])\b`)

// errorLayers classifies the refusals that a handler has passed on, and the standard errors of networks. The first match applies.
var errorLayers = []struct {
	layer   int
	pattern *regexp.Regexp
}{
	{route.LayerGovernance, regexp.MustCompile(`\b(rule_violated|compliance_refused)\b`)},
	{route.LayerDiscovery, regexp.MustCompile(`(?i)no such host|could not resolve host|name or service not known|\bENOTFOUND\b`)},
	{route.LayerCommunication, regexp.MustCompile(`(?i)\b(unauthorized|403:? forbidden|(error|status|code|http):? 40[13]|connection refused|ECONNREFUSED|x509|certificate verify failed)\b`)},
}

// layerOfCause returns the layer that a task's cause or its handler's error shows, or 0.
func layerOfCause(t *api.Task) int {
	message := t.LastError
	if m := statedLayer.FindStringSubmatch(message); m != nil {
		return int(cmp.Or(m[1], m[2])[0] - '0')
	}
	switch {
	case hasCause(t, cause.Rejected, cause.RollbackFailed):
		return route.LayerGovernance
	case hasCause(t, cause.CheckFailed):
		return route.LayerVerification
	case hasCause(t, cause.DependencyFailed):
		return route.LayerCoordination
	case hasCause(t, cause.DeadlinePassed) && t.State != "timed_out": // otherwise the error is that of its last attempt
		return route.LayerCoordination
	}
	for _, x := range errorLayers {
		if x.pattern.MatchString(message) {
			return x.layer
		}
	}
	return 0
}

func hasCause(t *api.Task, codes ...cause.Code) bool {
	return slices.ContainsFunc(codes, func(c cause.Code) bool { return c.Matches(t.CauseCode, t.LastError) })
}

// maxChildDepth limits the generations of children that are read to find the origin of an error.
const maxChildDepth = 4

// layerOfError returns the layer in which a task's last error arose. An error without other evidence is the handler's.
func (n *Health) layerOfError(ctx context.Context, t *api.Task) int {
	if t.RollbackFailed {
		return route.LayerGovernance
	}
	t = n.originOfError(ctx, t)
	switch {
	case waitsForCode(t):
		return route.LayerExecution
	case n.refusedByGate(ctx, t):
		return route.LayerVerification
	case t.State == "unknown", t.State == "timed_out" && t.LastError == "":
		return route.LayerCoordination
	}
	if layer := layerOfCause(t); layer != 0 {
		return layer
	}
	if p := n.handoffProblems(t); p.unresolved && t.UpdatedAt.Sub(p.list[len(p.list)-1].at) < handoffFailureGap {
		return route.LayerSession
	}
	return route.LayerExecution
}

// handoffFailureGap is the time within which a task's error counts as the result of a failed handoff.
const handoffFailureGap = time.Minute

// originOfError returns the descendant whose error a workflow has passed on, or else t.
func (n *Health) originOfError(ctx context.Context, t *api.Task) *api.Task {
	for depth := 0; depth < maxChildDepth && t.StepCount > 0; depth++ {
		steps, _ := n.steps.Outline(ctx, t.TaskID) // on error, t is the origin
		s := api.FailedStep(steps, t.LastError)
		if s == nil || s.TaskID == "" {
			break
		}
		child, err := n.tasks.Task(ctx, s.TaskID, 0)
		if err != nil { // retention may have deleted it
			break
		}
		t = &child
	}
	return t
}

// refusedByGate reports whether a task's last error is a gate's reason. That is free text, and a handler may fail with
// a result too, so without a cause only the audit log tells them apart.
func (n *Health) refusedByGate(ctx context.Context, t *api.Task) bool {
	if t.CauseCode != "" && t.CauseCode != cause.DeadlinePassed.String() { // a timeout keeps the last error
		return t.CauseCode == cause.GateFailed.String()
	}
	lostAgent := hasCause(t, cause.AgentLost, cause.LeaseExpired, cause.AttemptTimeout)
	if len(t.Gate) == 0 || len(t.Result) == 0 || lostAgent {
		return false
	}
	var last api.Record
	for _, verb := range []string{ledger.VerbFail, ledger.VerbChecked} {
		page, err := n.audit.Audit(ctx, api.AuditFilter{TaskID: t.TaskID, Verb: verb, Shard: -1, Limit: api.MaxPage})
		if err != nil {
			return true // the likelier of the two
		}
		if k := len(page.Records); k > 0 && page.Records[k-1].Seq > last.Seq {
			last = page.Records[k-1]
		}
	}
	return ledger.IsRefusalDetail(last.Detail)
}

// cancelledByRule reports whether a rule refused a task that was already queued.
func (n *Health) cancelledByRule(ctx context.Context, t *api.Task) bool {
	page, _ := n.audit.Audit(ctx, api.AuditFilter{TaskID: t.TaskID, Verb: ledger.VerbCancel, Shard: -1}) // on error, name no layer
	return len(page.Records) > 0 && compliance.IsRuleActor(page.Records[len(page.Records)-1].Actor)
}

// layerOfTask returns the layer that has failed or blocks a task, or 0 if the task proceeds normally.
func (n *Health) layerOfTask(ctx context.Context, t *api.Task) int {
	if layer := n.layerOfAgents(t); layer != 0 {
		return layer
	}
	switch {
	case t.State == "awaiting_approval", waitsForToolApproval(t):
		return route.LayerGovernance
	case t.State == "completed":
		return 0
	case t.State == "cancelled" || t.UndoCause == "cancelled": // the error is the caller's reason
		if cause.Rejected.Matches(t.CauseCode, t.LastError) || t.RollbackFailed || n.cancelledByRule(ctx, t) {
			return route.LayerGovernance
		}
		return 0
	case hasFailed(t):
		return n.layerOfError(ctx, t)
	case n.handoffProblems(t).unresolved:
		return route.LayerSession
	}
	return 0
}

// layerOfAgents returns a layer if a task's holder is stuck, or if no healthy agent can take a ready task.
func (n *Health) layerOfAgents(t *api.Task) (layer int) {
	capability := t.Action + ":" + t.Target
	switch {
	case t.State == "assigned" || t.State == "running":
		n.Control.View(func(c *control.Control) {
			if a, ok := c.Agent(t.AgentID); ok && isStuck(&a) {
				layer = route.LayerDiscovery
			}
		})
	case t.State == "ready" && !t.SelfLeased && needsAgent(capability):
		layer = route.LayerExecution // no such agent has started
		for _, a := range n.eligibility.Serving(t.FleetID) {
			if !able(a.Capabilities, capability) {
				continue
			}
			if a.State == control.AgentHealthy {
				return 0
			}
			layer = route.LayerDiscovery
		}
	}
	return layer
}

// hasFailed reports whether a task or one of its attempts has failed. The reason for a release is no failure.
func hasFailed(t *api.Task) bool {
	if t.State == "failed" || t.State == "timed_out" {
		return true
	}
	onlyReleased := t.Attempts == 0 && t.StepCount == 0 && (t.State == "submitted" || t.State == "ready")
	undoneOnRequest := t.UndoCause == "completed" && !t.RollbackFailed
	return t.LastError != "" && !onlyReleased && !undoneOnRequest
}
