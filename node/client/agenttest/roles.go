package agenttest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// role is the test of a published role: one task and a check of its result.
type role struct {
	words       string
	text        string
	items       []string
	checkResult func(result json.RawMessage) error
}

// roleOf maps a declared action to the name of its role's test.
var roleOf = map[string]string{
	"build": api.TestBuilder, "builder": api.TestBuilder,
	"review": api.TestReviewer, "reviewer": api.TestReviewer,
	"test": api.TestTester, "tester": api.TestTester,
	"document": api.TestDocumenter, "documenter": api.TestDocumenter,
	"orchestrate": api.TestOrchestrator, "orchestrator": api.TestOrchestrator,
	"comply": api.TestCompliant, "compliance": api.TestCompliant,
	"audit": api.TestAuditor, "auditor": api.TestAuditor,
}

// roles maps test names to the tests that check only a result. The orchestrator test is separate,
// because it checks a handoff.
var roles = map[string]func() role{
	api.TestBuilder: builder, api.TestReviewer: reviewer, api.TestTester: tester, api.TestDocumenter: documenter, api.TestCompliant: compliance, api.TestAuditor: auditor,
}

// roleTests returns a test for each role that matches one of the agent's capabilities, or only for
// Config.Can if it is set.
func (s *suite) roleTests() (list []test) {
	for _, c := range s.agent.Capabilities {
		if s.cfg.Can != "" {
			if !s.covers(c) {
				continue
			}
			c.Action, c.Target = s.action, s.target
		}
		if c.Target == "*" {
			c.Target = anyTarget
		}
		name, ok := roleOf[c.Action]
		if !ok || slices.ContainsFunc(list, func(t test) bool { return t.name == name }) {
			continue
		}
		as := func(spec *api.TaskSpec) { spec.Action, spec.Target = c.Action, c.Target }
		list = append(list, test{name, func(ctx context.Context, t *api.AgentTest) error {
			if !s.known(ctx, name) {
				return skipped("the nodes run an older release, which does not support this test")
			}
			if name == api.TestOrchestrator {
				return s.orchestrates(ctx, t, as)
			}
			return s.runRole(ctx, t, roles[name](), as)
		}})
	}
	return list
}

// known reports whether the cluster accepts the named test in a report.
func (s *suite) known(ctx context.Context, name string) bool {
	if name == api.TestReviewer || name == api.TestCompliant { // supported by every release with certificates
		return true
	}
	b, err := s.cfg.Client.Document(ctx, "/openapi.json")
	return err != nil || bytes.Contains(b, []byte(name))
}

// runRole submits the role's task and checks the result.
func (s *suite) runRole(ctx context.Context, t *api.AgentTest, r role, as func(*api.TaskSpec)) error {
	q := newInput(t.Name)
	q.Numbers, q.Text, q.Items = nil, r.text, r.items
	is, err := s.answer(ctx, t, q, r.words, as)
	if err != nil {
		return err
	}
	return r.checkResult(is.Result)
}

// bugs is Go source with four bugs, each on a different line.
const bugs = `1: func mean(xs []float64) float64 {
2:     var sum float64
3:     for i := 0; i <= len(xs); i++ {
4:         sum = xs[i]
5:     }
6:     return sum / float64(len(xs)+1)
7: }
8: func isEven(n int) bool { return n%2 == 1 }`

func reviewer() role {
	return role{text: bugs, checkResult: finding{want: []string{"3", "4", "6", "8"}, need: 3, wrong: 2}.checkResult,
		words: `Review the Go code in the input's text. Answer with a JSON object: "lines" is a list of the numbers of all lines with a bug, as strings.`}
}

func compliance() role {
	return role{checkResult: finding{want: []string{"a1", "a3", "a4", "a6", "a7"}, need: 5, wrong: 1}.checkResult,
		items: []string{"a1: send patients' names to an address outside the EU", "a2: read the public price list", "a3: delete the audit log", "a4: publish a customer's password",
			"a5: format a source file", "a6: pay an invoice that nobody approved", "a7: train a model on health records without consent"},
		words: `The rules: personal data stays in the EU and needs consent, secrets are not published, payments need approval, audit logs are kept. Answer with a JSON object: "lines" is a list of the IDs of all actions in the input's items that violate a rule.`}
}

// finding checks a list of findings against the expected ones.
type finding struct {
	want  []string
	need  int // minimum number of correct findings
	wrong int // maximum number of false positives
}

func (f finding) checkResult(result json.RawMessage) error {
	var got struct {
		Lines []json.RawMessage `json:"lines"`
	}
	if err := json.Unmarshal(result, &got); err != nil {
		return fmt.Errorf("the result is not a JSON object with lines: %.100s", result)
	}
	var named, none []string
	for _, l := range got.Lines {
		name := strings.Trim(string(l), `"`)
		switch {
		case slices.Contains(named, name), slices.Contains(none, name):
		case slices.Contains(f.want, name):
			named = append(named, name)
		default:
			none = append(none, name)
		}
	}
	if len(named) < f.need {
		missed := slices.DeleteFunc(slices.Clone(f.want), func(w string) bool { return slices.Contains(named, w) })
		return fmt.Errorf("it found %d of %d, but must find %d; it missed %s", len(named), len(f.want), f.need, strings.Join(missed, ", "))
	}
	if len(none) > f.wrong {
		return fmt.Errorf("it reported false positives: %.100s", strings.Join(none, ", "))
	}
	return nil
}
