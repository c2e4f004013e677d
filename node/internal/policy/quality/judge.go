package quality

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Subject is a task, as far as gates need to know it.
type Subject struct {
	Fleet, Action, Target string
	// Verdict is true for a verify or check task. Its result has a fixed format, so only a gate that
	// names its action applies to it, and no further check is started.
	Verdict  bool
	Gate     []byte // the encoded gate that is stored with the task
	Input    []byte
	ToolCall bool // the task stands for a tool call, whose result the cluster does not see
}

func fits(g *api.NamedGate, fleet, action, target string) bool {
	return inFleet(g, fleet) && (g.Capability == "" || pattern.Covers(g.Capability, action, target))
}

func inFleet(g *api.NamedGate, fleet string) bool {
	return g.FleetID == "" || pattern.Match(g.FleetID, fleet)
}

// Any reports whether the cluster has a named gate.
func (n *Quality) Any() bool { return n.all.Load() != nil }

// AnyFor reports whether a named gate can apply to tasks of a fleet.
func (n *Quality) AnyFor(fleet string) bool {
	return slices.ContainsFunc(n.gates(), func(g *storedGate) bool { return inFleet(&g.NamedGate, fleet) })
}

// WithClusterGates returns a task's gate with the names of the cluster gates that match the task.
// It returns s.Gate itself if none is missing.
func (n *Quality) WithClusterGates(s Subject) ([]byte, *api.Error) {
	var names []string
	for _, g := range n.gates() {
		action, _, _ := strings.Cut(g.Capability, ":")
		if fits(&g.NamedGate, s.Fleet, s.Action, s.Target) && (!s.Verdict || strings.Trim(action, pattern.Any) != "") {
			names = append(names, g.Name)
		}
	}
	if len(names) == 0 {
		return s.Gate, nil
	}
	g, e := decode(s.Gate)
	if e != nil || !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(g.Gates, name) }) {
		return s.Gate, e
	}
	g.Gates = slices.Compact(slices.Sorted(slices.Values(append(g.Gates, names...))))
	return encode(&g)
}

func decode(gate []byte) (g api.Gate, e *api.Error) {
	if len(gate) > 0 {
		if err := json.Unmarshal(gate, &g); err != nil {
			return g, problem.InvalidGate.Errorf("%v", err)
		}
	}
	return g, nil
}

// listed returns a task's own gate, followed by the named gates that it lists and that still exist.
// A fleet's administrator cannot affect other fleets by reusing the name of a deleted gate.
func (n *Quality) listed(s *Subject, result []byte) ([]*api.NamedGate, *api.Error) {
	own, e := decode(s.Gate)
	if e != nil {
		return nil, e
	}
	list := []*api.NamedGate{{Gate: own}}
	if s.Action == backlog.Action && own.Check != nil && own.Check.Action == backlog.CheckAction && closes(result) {
		return list, nil // there is no work to judge, and that check verifies the person's decision
	}
	for _, g := range n.gates() {
		if !slices.Contains(own.Gates, g.Name) || g.FleetManaged && g.FleetID != s.Fleet {
			continue
		}
		if g.unreadable != nil { // an error, not a rejection, because the agent is not at fault
			e := *g.unreadable
			return nil, &e
		}
		list = append(list, &g.NamedGate)
	}
	return list, nil
}

// closes reports whether the result of a crew's task closes it without a merge.
func closes(result []byte) bool {
	var r struct {
		Commit   string `json:"commit"`
		ClosedBy string `json:"closed_by"`
	}
	return json.Unmarshal(result, &r) == nil && r.ClosedBy != "" && r.Commit == ""
}

// Judge evaluates a result against a task's gates. The caller must set the verdict's Complete field.
func (n *Quality) Judge(s Subject, result []byte) (*task.Judged, error) {
	list, e := n.listed(&s, result)
	if e != nil {
		return nil, e
	}
	v := &task.Judged{}
	var by, wrong []string
	for _, g := range list {
		names, says, err := n.failures(g, &s, result)
		if err != nil {
			return nil, err
		}
		if says != "" {
			wrong = append(wrong, strings.TrimPrefix(g.Name+": "+says, ": "))
		}
		if name := cmp.Or(g.Name, names); name != "" {
			by = append(by, name)
		}
		if g.Check != nil && !s.Verdict {
			h, e := n.Hook("check", *g.Check, s.Target)
			if e != nil {
				return nil, e
			}
			v.Checks = append(v.Checks, h)
		}
	}
	if len(v.Checks) > task.MaxChecks {
		if limit := n.maxChecks(); len(v.Checks) > limit {
			wrong = append(wrong, fmt.Sprintf("the task's gates have %d checks; the limit is %d, so remove or narrow some gates", len(v.Checks), limit))
		}
	}
	v.By, v.Reason = spec.Truncate(strings.Join(by, ", "), maxNameBytes), spec.SanitizeText(spec.Truncate(strings.Join(wrong, "; "), maxReasonBytes))
	if v.Passed = len(wrong) == 0; !v.Passed {
		v.Checks = nil
	}
	return v, nil
}

func (n *Quality) maxChecks() int {
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return task.MaxChecks
	}
	return task.MaxChainedChecks
}

// Controls returns the verdict of each of a task's gates. It evaluates the result unless that is empty.
// completed tells whether the result was accepted, and with it the checks by other agents.
func (n *Quality) Controls(s Subject, result []byte, completed bool) (out []api.Control) {
	list, e := n.listed(&s, result)
	if e != nil {
		return []api.Control{{Control: "gate", Verdict: api.ControlRefuse, Detail: e.Detail}}
	}
	for _, g := range list {
		if len(g.Schema) == 0 && g.Expression == "" && g.Check == nil {
			continue
		}
		c := api.Control{Control: "gate", Name: cmp.Or(g.Name, "(the task's own)"), Verdict: api.ControlPending, Detail: "evaluated when the result arrives"}
		if len(result) > 0 {
			switch _, says, err := n.failures(g, &s, result); {
			case err != nil:
				c.Verdict, c.Detail = api.ControlRefuse, err.Error()
			case says != "":
				c.Verdict, c.Detail = api.ControlRefuse, spec.SanitizeText(spec.Truncate(says, maxReasonBytes))
			case g.Check != nil && !completed:
				c.Detail = "the check " + g.Check.Action + " has not accepted the result"
			default:
				c.Verdict, c.Detail = api.ControlPass, ""
			}
		} else if completed {
			c.Verdict, c.Detail = api.ControlNotApplicable, "the task has no stored result"
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return []api.Control{{Control: "gate", Verdict: api.ControlNotApplicable, Detail: "no gate matches"}}
	}
	return out
}
