package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Tier is an agent's certification level. TierCertified includes TierReady.
type Tier uint8

// The tiers. The values are part of the encoding.
const (
	TierNone      Tier = iota
	TierBlueprint      // runs a known combination of model, harness and hardware
	TierReady          // is reachable and accepts work
	TierCertified      // passed the test suite
	tierEnd
)

var tierNames = []string{"", "blueprint", "ready", "certified"}

func (t Tier) String() string { return enum.Name(tierNames, uint8(t)) }

// ParseTier parses a tier name.
func ParseTier(name string) (Tier, error) {
	i, err := enum.Parse("tier", tierNames[1:], name)
	if err != nil {
		return TierNone, err
	}
	return Tier(i + 1), nil
}

// Certificate records the tier that an agent earned. It is valid only for the key, model,
// capabilities and version that were tested.
type Certificate struct {
	Agent     string
	Tier      Tier
	Model     string   // from the manifest; may be empty
	Key       [32]byte // the agent's identity key; zero: none
	Can       [32]byte // digest of the agent's capabilities
	Evidence  [32]byte // digest of the test report
	Passed    string   // names of the tests passed
	By        string
	Cluster   [16]byte // issuing cluster
	Record    uint64   // sequence number of its audit record in the control shard
	Millis    int64
	EndMillis int64
	Lost      string // reason for revocation; empty: not revoked

	Tested  *TestedVersion // nil if it was issued before Format3
	Subject string         // "HOLDER VERSION", or empty if it is stored under Agent; see deployments.go
}

// Certify issues a certificate to an agent, replacing any previous one.
type Certify struct {
	Agent       string
	Incarnation uint64 // of the registration that was tested
	Tier        Tier
	Model       string
	Key         [32]byte
	Evidence    [32]byte
	Passed      string
	LifeMillis  int64
	By          string
}

// CertificateEnd revokes an agent's certificate.
type CertificateEnd struct {
	Agent      string
	Manifest   [32]byte // revoke only if the agent's manifest has this digest; zero: always
	Reason, By string
}

// Certificate limits.
const (
	MaxCertificates           = 1 << 14 // per cluster
	MaxCertificateMillis      = 366 * 24 * 3600 * 1000
	MaxCertificateText        = 512 // bytes, for each of Model and Passed
	CertificateChanged        = "certificate changed"
	lostKey, lostCapabilities = "its key changed", "its capabilities changed"
)

// Certificates returns all certificates, sorted by subject or else agent. Callers must not modify them.
func (c *Control) Certificates() []*Certificate { return slices.Clone(c.certificates.rows) }

// Certificate returns an agent's certificate.
func (c *Control) Certificate(agent string) (Certificate, bool) {
	if x := c.certificateOf(agent); x != nil {
		return *x, true
	}
	return Certificate{}, false
}

// TierOf returns the tier of an agent's certificate, or TierNone if it has none that is valid at
// now.
func (c *Control) TierOf(agent string, now int64) Tier {
	if x := c.certificateOf(agent); x != nil && x.Worthless(c.cluster.ID, now) == "" {
		return x.Tier
	}
	return TierNone
}

// Worthless returns the reason why the certificate is invalid in cluster at time now, or "" if it
// is valid.
func (x *Certificate) Worthless(cluster [16]byte, now int64) string {
	switch {
	case x.Lost != "":
		return x.Lost
	case x.Cluster != cluster:
		return fmt.Sprintf("it was issued by cluster %x, which a restore has replaced", x.Cluster)
	case now >= x.EndMillis:
		return "it has expired"
	case x.Tested != nil && x.Tested.Registered != x.Tested.Version:
		return "it is for version " + x.Tested.Version + ", but the agent runs version " + x.Tested.Registered
	}
	return ""
}

func (x *Certify) validate() string {
	switch {
	case x.Agent == "" || max(len(x.Agent), len(x.By)) > wire.MaxNameBytes || max(len(x.Model), len(x.Passed)) > MaxCertificateText:
		return fmt.Sprintf("an agent ID is required; names must not exceed %d bytes, and the model and the list of tests %d bytes each", wire.MaxNameBytes, MaxCertificateText)
	case x.Tier == TierNone || x.Tier >= tierEnd:
		return "the tier must be blueprint, ready or certified"
	case x.LifeMillis <= 0 || x.LifeMillis > MaxCertificateMillis:
		return "a certificate's lifetime must be positive and at most 366 days"
	}
	return ""
}

func (c *Control) certify(x *Certify) shard.Outcome {
	next, o := c.newCertificate(x)
	if next != nil {
		c.issue(next, nil, x.Passed)
	}
	return o
}

// newCertificate returns the certificate that x describes, or nil and a rejection.
func (c *Control) newCertificate(x *Certify) (*Certificate, shard.Outcome) {
	if detail := x.validate(); detail != "" {
		return nil, invalid(detail)
	}
	a := c.agents.get(x.Agent)
	switch {
	case a == nil:
		return nil, shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s is not registered", x.Agent)}
	case a.Incarnation != x.Incarnation:
		return nil, shard.Outcome{Code: shard.NotDue, Detail: "the agent registered again after it was tested"}
	case c.keyOf(x.Agent) != x.Key:
		return nil, shard.Outcome{Code: shard.NotDue, Detail: "the agent's key changed after it was tested"}
	case c.certificateOf(x.Agent) == nil && c.certificates.full():
		return nil, invalidf("the limit of %d agents with certificates is reached", MaxCertificates)
	}
	return &Certificate{Agent: x.Agent, Tier: x.Tier, Model: x.Model, Key: x.Key, Can: capabilityDigest(a.Capabilities), Evidence: x.Evidence, Passed: x.Passed,
		By: x.By, Cluster: c.cluster.ID, Millis: c.now, EndMillis: c.now + x.LifeMillis}, shard.Outcome{}
}

// issue stores and records a certificate. Package proof parses the record's detail and evidence.
// version is nil unless the certificate is bound to one.
func (c *Control) issue(x *Certificate, version *string, evidence string) {
	detail := wire.CertificateDetail{Tier: x.Tier.String(), EndMillis: x.EndMillis, Model: x.Model}
	if version != nil {
		detail.ForVersion = true
		detail.Version = *version
	}
	c.record(shard.Record{Verb: shard.VerbCertify, Agent: x.Agent, Actor: x.By, RequestDigest: x.Can, ResultDigest: x.Evidence, ParamsDigest: x.Key,
		Evidence: evidence, Detail: c.journal.RecordText(detail.String())})
	x.Record = c.journal.Head.Seq
	c.putCertificate(x)
}

// notifyAgent emits an event for a registered agent, so that nodes re-evaluate which tasks it may
// take.
func (c *Control) notifyAgent(agent, reason string) {
	if a := c.agents.get(agent); a != nil {
		c.emitEvent(agent, a.State, a.State, reason)
	}
}

func (c *Control) certificateEnd(x *CertificateEnd) shard.Outcome {
	if max(len(x.Agent), len(x.By), len(x.Reason)) > wire.MaxNameBytes || x.Reason == "" {
		return invalidf("a reason is required, and it and each name must not exceed %d bytes", wire.MaxNameBytes)
	}
	old := c.certificateOf(x.Agent)
	if old == nil || old.Lost != "" {
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s has no certificate", x.Agent)}
	}
	if a := c.agents.get(x.Agent); x.Manifest != [32]byte{} && (a == nil || wire.Digest(a.Manifest) != x.Manifest) {
		return shard.Outcome{Replayed: true}
	}
	c.revokeCertificate(*old, x.Reason, x.By)
	return shard.Outcome{}
}

// revokeCertificate revokes a certificate, unless it is revoked already.
func (c *Control) revokeCertificate(next Certificate, why, by string) {
	if next.Lost != "" {
		return
	}
	next.Lost = wire.Cut(why, MaxCertificateText)
	c.record(shard.Record{Verb: shard.VerbCertificateEnd, Agent: next.Agent, Actor: by, ResultDigest: next.Evidence, Detail: wire.Cut(c.journal.RecordText(why), wire.MaxDetailBytes)})
	c.putCertificate(&next)
}

// recertify updates an agent's certificate after a registration. It revokes the certificate if the
// capabilities differ from the certified ones. Since Format4 that is just another version, which can be rolled back.
func (c *Control) recertify(a *AgentRegister) {
	if x := c.certificates.get(a.ID); x != nil && x.Can != capabilityDigest(a.Capabilities) && (x.Tested == nil || c.journal.Rules < shard.Format4) {
		c.revokeCertificate(*x, lostCapabilities, "")
	}
	c.followVersion(a.ID, a.Manifest)
}

func (c *Control) keyOf(agent string) (key [32]byte) {
	if x := c.identities.get(agent); x != nil {
		key = x.Key
	}
	return key
}

// capabilityDigest hashes the capability names, ignoring their order, confidence and limits.
func capabilityDigest(caps []CapabilitySpec) [32]byte {
	names := make([]string, len(caps))
	for i := range caps {
		names[i] = caps[i].Action + ":" + caps[i].Target
	}
	slices.Sort(names)
	return wire.Digest(wire.AppendStrings(nil, slices.Compact(names)))
}

func (x *Certificate) key() string { return cmp.Or(x.Subject, x.Agent) }

func (x *Certificate) append(dst []byte) []byte {
	dst = wire.AppendString(append(wire.AppendString(dst, x.Agent), uint8(x.Tier)), x.Model)
	dst = append(append(append(dst, x.Key[:]...), x.Can[:]...), x.Evidence[:]...)
	dst = append(wire.AppendString(wire.AppendString(dst, x.Passed), x.By), x.Cluster[:]...)
	dst = x.Tested.append(wire.AppendString(wire.AppendInt(wire.AppendInt(wire.AppendUint(dst, x.Record), x.Millis), x.EndMillis), x.Lost))
	if x.Subject != "" {
		dst = wire.AppendString(dst, x.Subject)
	}
	return dst
}

func (x *Certificate) read(r *wire.Reader) {
	x.Agent, x.Tier, x.Model = r.Str(), Tier(r.U8()), r.Str()
	r.Fixed(x.Key[:])
	r.Fixed(x.Can[:])
	r.Fixed(x.Evidence[:])
	x.Passed, x.By = r.Str(), r.Str()
	r.Fixed(x.Cluster[:])
	x.Record, x.Millis, x.EndMillis, x.Lost = r.Uint(), r.Int(), r.Int(), r.Str()
	x.Tested = readTestedVersion(r)
	if r.Err == nil && len(r.Rest()) > 0 {
		x.Subject = r.Str()
	}
	if x.Tier == TierNone || x.Tier >= tierEnd {
		r.Fail("unknown certificate tier")
	}
}

// Since Format3, a certificate is bound to the version of the agent that was tested. It collects
// the results of several tests of that version: one of the general suite, and one per eval set and
// capability.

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

func (e *EvalResult) valid() bool {
	return *e == EvalResult{} || e.Set != "" && len(e.Set) <= maxEvalSetBytes && strings.Contains(e.Capability, ":") && len(e.Capability) <= MaxEvalCapability &&
		e.Cases > 0 && e.Correct <= e.Cases && e.Reaches(e.MinScore)
}

func (c *Control) certifyVersion(x *CertifyVersion) shard.Outcome {
	if !x.Eval.valid() {
		return invalidf("an eval result requires a set, a capability of at most %d bytes, and cases that reach the minimum score", MaxEvalCapability)
	}
	next, o := c.newCertificate(&x.Certify)
	if next == nil {
		return o
	}
	version := AgentVersion(c.agents.get(x.Agent).Manifest)
	results := []TestResult{{x.Eval, x.Tier, x.Passed, next.EndMillis}}
	if old := c.certificateOf(x.Agent); old != nil && old.Tested != nil && old.Worthless(c.cluster.ID, c.now) == "" {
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
	next.Passed = wire.Cut(strings.Join(passed, " "), MaxCertificateText)
	if c.journal.Rules >= shard.Format4 {
		c.keepVersions(next)
	}
	if c.journal.Rules >= shard.Format5 {
		c.resetWrongAnswers(x.Agent, version, x.Eval.Capability)
	}
	c.issue(next, &version, recordedResults(next))
	return shard.Outcome{}
}

// resetWrongAnswers turns a version's wrong answers for a tested action into plain failures, which lower its rank
// but cost no certificate. The general suite has no capability, and covers every action.
func (c *Control) resetWrongAnswers(agent, version, capability string) {
	holder, _ := c.holderOf(agent)
	t, ok := c.tallies.value(holder)
	if !ok {
		return
	}
	tested, _, _ := strings.Cut(capability, ":")
	everyAction := tested == "" || tested == "*"
	t.Evidence = CloneEvidence(t.Evidence)
	for i := range t.Evidence {
		e := &t.Evidence[i]
		covered := everyAction || strings.HasPrefix(e.Capability, tested+":") || strings.HasPrefix(e.Capability, tested+"@")
		if e.Version != version || !covered {
			continue
		}
		e.Wrong = 0
		for k := range e.Recent {
			if e.Recent[k].Kind == ResultRejected {
				e.Recent[k].Kind = ResultBad
			}
		}
	}
	c.tallies.put(&t)
}

// recordedResults returns the evidence of a certificate's audit record: the passed tests, and one
// line for each eval result that fits.
func recordedResults(x *Certificate) string {
	text := x.Passed
	for _, r := range x.Tested.Results {
		if line := fmt.Sprintf("\n%s %d/%d %s", r.Set, r.Correct, r.Cases, r.Capability); r.Set != "" && len(text)+len(line) <= wire.MaxEvidenceBytes {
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
	dst = wire.AppendString(wire.AppendString(dst, e.Capability), e.Set)
	return wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, uint64(e.Correct)), uint64(e.Cases)), uint64(e.MinScore))
}

func (e *EvalResult) read(r *wire.Reader) {
	*e = EvalResult{r.Str(), r.Str(), r.Uint32(), r.Uint32(), r.Uint32()}
}

// append adds nothing for nil, so that an unbound certificate keeps its released encoding.
func (t *TestedVersion) append(dst []byte) []byte {
	if t == nil {
		return dst
	}
	dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, t.Version), t.Registered), uint64(len(t.Results)))
	for _, x := range t.Results {
		dst = wire.AppendInt(wire.AppendString(append(x.append(dst), uint8(x.Tier)), x.Passed), x.EndMillis)
	}
	return dst
}

func readTestedVersion(r *wire.Reader) *TestedVersion {
	if r.Err != nil || len(r.Rest()) == 0 {
		return nil
	}
	t := &TestedVersion{Version: r.Str(), Registered: r.Str()}
	for range r.Count(8) {
		var x TestResult
		x.read(r)
		x.Tier, x.Passed, x.EndMillis = Tier(r.U8()), r.Str(), r.Int()
		t.Results = append(t.Results, x)
	}
	return t
}
