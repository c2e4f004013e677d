package ledger

import (
	"fmt"
	"slices"
	"strings"
)

// Since Format3, a certificate is bound to the version of the agent that was tested. It collects
// the results of several tests of that version: one of the general suite, and one per eval set and
// capability.

const kindCertifyVersion kind = 84

// Limits of a certificate's results.
const (
	MaxCertificateResults = 32  // per certificate
	MaxEvalCapability     = 256 // bytes
	maxEvalSetBytes       = 128
	// FullScore is a score of 100%. Scores are in thousandths.
	FullScore = 1000
)

// EvalResult is an agent's score on an eval set. The zero value stands for the general suite.
type EvalResult struct {
	Capability     string // action:target; either part may be the wildcard *
	Set            string // digest of the eval set
	Correct, Cases uint32
	MinScore       uint32 // the score that the test required
}

// Reaches reports whether the share of correct cases is at least score.
func (e *EvalResult) Reaches(score uint32) bool {
	return uint64(e.Correct)*FullScore >= uint64(score)*uint64(e.Cases)
}

// TestResult is the result of one test run.
type TestResult struct {
	EvalResult
	Tier      Tier
	Passed    string // names of the tests passed
	EndMillis int64
}

// TestedVersion binds a certificate to a version of its agent. It is shared and read-only.
type TestedVersion struct {
	Version    string       // see [AgentVersion]
	Registered string       // version of the agent's latest registration
	Results    []TestResult // newest first
}

// Results returns the test results that a certificate consists of. Callers must not modify them.
func (x *Certificate) Results() []TestResult {
	if x.Tested == nil {
		return []TestResult{{Tier: x.Tier, Passed: x.Passed, EndMillis: x.EndMillis}}
	}
	return x.Tested.Results
}

// CertifyVersion is like [Certify], but binds the certificate to the registered version. It keeps
// the other results of a valid certificate for that version.
type CertifyVersion struct {
	Certify
	Eval EvalResult
}

func (*CertifyVersion) kind() kind { return kindCertifyVersion }

// Append implements Command.
func (c *CertifyVersion) Append(dst []byte) []byte {
	return c.Eval.append(c.appendFields(appendHead(dst, kindCertifyVersion)))
}

func (c *CertifyVersion) read(r *reader) {
	c.Certify.read(r)
	c.Eval.read(r)
}

func (e *EvalResult) valid() bool {
	return *e == EvalResult{} || e.Set != "" && len(e.Set) <= maxEvalSetBytes && strings.Contains(e.Capability, ":") && len(e.Capability) <= MaxEvalCapability &&
		e.Cases > 0 && e.Correct <= e.Cases && e.Reaches(e.MinScore)
}

func (c *Control) certifyVersion(x *CertifyVersion) Outcome {
	if !x.Eval.valid() {
		return invalidf("an eval result requires a set, a capability of at most %d bytes, and cases that reach the minimum score", MaxEvalCapability)
	}
	next, o := c.newCertificate(&x.Certify)
	if next == nil {
		return o
	}
	version := AgentVersion(c.agents.get(x.Agent).Manifest)
	results := []TestResult{{x.Eval, x.Tier, x.Passed, next.EndMillis}}
	if old := c.certificates.get(x.Agent); old != nil && old.Tested != nil && old.Worthless(c.cluster.ID, c.now) == "" {
		for _, r := range old.Tested.Results {
			if r.Set != x.Eval.Set || r.Capability != x.Eval.Capability {
				results = append(results, r)
			}
		}
	}
	if len(results) > MaxCertificateResults {
		return invalidf("the certificate has the maximum of %d results; revoke it and test the agent again", MaxCertificateResults)
	}
	next.Tested = &TestedVersion{Version: version, Registered: version, Results: results}
	passed := strings.Fields(x.Passed)
	for _, r := range results[1:] {
		next.Tier, next.EndMillis = max(next.Tier, r.Tier), min(next.EndMillis, r.EndMillis)
		for name := range strings.FieldsSeq(r.Passed) {
			if !slices.Contains(passed, name) {
				passed = append(passed, name)
			}
		}
	}
	next.Passed = cut(strings.Join(passed, " "), MaxCertificateText)
	c.issue(next, " for version "+version, recordedResults(next))
	return Outcome{}
}

// recordedResults returns the evidence of a certificate's audit record: the passed tests, and one
// line for each eval result that fits.
func recordedResults(x *Certificate) string {
	text := x.Passed
	for _, r := range x.Tested.Results {
		if line := fmt.Sprintf("\n%s %d/%d %s", r.Set, r.Correct, r.Cases, r.Capability); r.Set != "" && len(text)+len(line) <= maxEvidenceBytes {
			text += line
		}
	}
	return text
}

// followVersion notes the version of a new registration in the agent's certificate. The
// certificate applies again if the agent returns to the tested version.
func (c *Control) followVersion(agent string, manifest []byte) {
	next, ok := c.certificates.value(agent)
	if !ok || next.Tested == nil || next.Lost != "" {
		return
	}
	tested := *next.Tested
	if tested.Registered = AgentVersion(manifest); tested.Registered != next.Tested.Registered {
		next.Tested = &tested
		c.certificates.put(&next)
	}
}

func (e *EvalResult) append(dst []byte) []byte {
	dst = appendString(appendString(dst, e.Capability), e.Set)
	return appendUint(appendUint(appendUint(dst, uint64(e.Correct)), uint64(e.Cases)), uint64(e.MinScore))
}

func (e *EvalResult) read(r *reader) {
	*e = EvalResult{r.string(), r.string(), r.uint32(), r.uint32(), r.uint32()}
}

// append adds nothing for nil, so that an unbound certificate keeps its released encoding.
func (t *TestedVersion) append(dst []byte) []byte {
	if t == nil {
		return dst
	}
	dst = appendUint(appendString(appendString(dst, t.Version), t.Registered), uint64(len(t.Results)))
	for _, x := range t.Results {
		dst = appendInt(appendString(append(x.append(dst), uint8(x.Tier)), x.Passed), x.EndMillis)
	}
	return dst
}

func readTestedVersion(r *reader) *TestedVersion {
	if r.err != nil || len(r.rest()) == 0 {
		return nil
	}
	t := &TestedVersion{Version: r.string(), Registered: r.string()}
	for range r.count(8) {
		var x TestResult
		x.read(r)
		x.Tier, x.Passed, x.EndMillis = Tier(r.u8()), r.string(), r.int()
		t.Results = append(t.Results, x)
	}
	return t
}
