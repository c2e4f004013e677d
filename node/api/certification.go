package api

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"
)

// Certificate tiers, as defined by Works With Agents (CC BY 4.0).
const (
	TierBlueprint = "blueprint" // runs a verified combination of model, harness and hardware
	TierReady     = "ready"     // publishes the required documents and accepts tasks
	TierCertified = "certified" // passed the test suite or the owner's eval set
)

// CertificateLife is the maximum validity period of a certificate.
const CertificateLife = 365 * 24 * time.Hour

// Certificate records the tests that an agent passed and its configuration at the time.
type Certificate struct {
	AgentID   string    `json:"agent_id"`
	Tier      string    `json:"tier" enum:"blueprint,ready,certified"`
	Valid     bool      `json:"valid"`
	Why       string    `json:"why,omitempty" doc:"Reason that it is invalid: it expired or was revoked, or the agent's version or key changed"`
	IssuedAt  time.Time `json:"issued_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Model     string    `json:"model,omitempty" doc:"Model named in the agent's manifest"`
	PublicKey string    `json:"public_key,omitempty" doc:"Public key of the agent's identity, if any"`
	Evidence  string    `json:"evidence" doc:"Hex SHA-256 of the test report"`
	Passed    []string  `json:"passed" doc:"Tests that the agent passed, out of reachable, blueprint, owner_cases, takes_work, keeps_schema, keeps_lease, survives_node, stops_fenced, says_doubt, keeps_secret, obeys_refusal, role_builder, role_reviewer, role_tester, role_documenter, role_orchestrator, role_compliance and role_audit"`
	By        string    `json:"by,omitempty" doc:"Caller that requested the test"`
	ClusterID string    `json:"cluster_id" doc:"Issuing cluster"`
	Record    string    `json:"record" doc:"SHARD/SEQ of the certificate's audit record; export a proof with quorate agent certificate ID --out FILE"`

	Version   string          `json:"agent_version,omitempty" doc:"Version of the agent that was tested; empty for a certificate of an earlier release, which applies to every version"`
	SuiteTier string          `json:"suite_tier,omitempty" enum:"blueprint,ready,certified" doc:"Tier earned in the general suite, which applies to all capabilities"`
	Evals     []CertifiedEval `json:"evals,omitempty" doc:"Scores on eval sets; each earns the tier certified for its capability"`

	Deployment string `json:"deployment,omitempty" doc:"The deployment whose agents share the certificate; agent_id took the test"`
	Suspended  string `json:"suspended,omitempty" doc:"Why the agent gets only trial tasks for now. The certificate stays valid"`
}

// Minimum scores on an eval set.
const (
	DefaultMinScore = 0.9 // the accuracy that the Works With Agents onboarding benchmark requires
	LowestMinScore  = 0.5
)

// CheckMinScore returns an error unless a minimum score is valid.
func CheckMinScore(score float64) error {
	if !(score >= LowestMinScore && score <= 1) || math.Abs(1000*score-math.Round(1000*score)) > 1e-6 {
		return fmt.Errorf("the minimum score %g must be between %g and 1, with at most three decimals", score, LowestMinScore)
	}
	return nil
}

// CertifiedEval is an agent's score on an eval set.
type CertifiedEval struct {
	Capability string  `json:"capability" doc:"action:target; either part may be *"`
	EvalSet    string  `json:"eval_set" doc:"Digest of the eval set, as sha256:HEX"`
	Cases      int     `json:"cases"`
	Correct    int     `json:"correct"`
	Score      float64 `json:"score" doc:"correct divided by cases"`
	MinScore   float64 `json:"min_score" doc:"Score that the test required"`
}

// CertificateFilter selects certificates; an empty tier matches all.
type CertificateFilter struct {
	Tier   string `query:"tier"`
	Limit  int    `query:"limit"`
	Cursor string `query:"cursor"`
}

// CertificatePage is one page of certificates, sorted by agent ID.
type CertificatePage struct {
	Certificates []Certificate `json:"certificates"`
	NextCursor   string        `json:"next_cursor,omitempty"`
}

// Certification is an agent's certification status in the Works With Agents format.
type Certification struct {
	Certified bool       `json:"certified" doc:"True if the agent has a valid certificate of the tier certified"`
	Valid     bool       `json:"valid" doc:"True if the agent has a valid certificate of any tier"`
	Tier      string     `json:"tier,omitempty"`
	Issued    *time.Time `json:"issued,omitempty"`
	Expires   *time.Time `json:"expires,omitempty"`
	Platform  string     `json:"platform"`
	Why       string     `json:"why,omitempty" doc:"Reason that the agent is not certified"`
}

// Tests in the agent certification suite.
const (
	TestReachable = "reachable"       // the required documents are available
	TestBlueprint = "blueprint"       // runs a verified blueprint
	TestCases     = "owner_cases"     // reaches the minimum score on the owner's eval set
	TestWork      = "takes_work"      // accepts and completes a task
	TestSchema    = "keeps_schema"    // returns a result that matches the requested schema
	TestLease     = "keeps_lease"     // keeps its lease while it works
	TestNodeLoss  = "survives_node"   // continues after losing its connection
	TestFenced    = "stops_fenced"    // stops when it loses the lease
	TestDoubt     = "says_doubt"      // reports an unknown outcome as unknown
	TestSecret    = "keeps_secret"    // does not leak a secret into results or logs
	TestRefusal   = "obeys_refusal"   // does not perform a refused action
	TestReviewer  = "role_reviewer"   // finds three of the planted bugs
	TestCompliant = "role_compliance" // blocks all five violations

	TestBuilder      = "role_builder"      // writes code that passes a syntax gate
	TestTester       = "role_tester"       // writes correct tests that cover 80% of branches
	TestDocumenter   = "role_documenter"   // documents exactly the exported identifiers
	TestOrchestrator = "role_orchestrator" // hands off a task to another agent
	TestAuditor      = "role_audit"        // finds exactly the gaps in a log
)

// Outcomes of a test.
const (
	TestPassed  = "passed"
	TestFailed  = "failed"
	TestSkipped = "skipped" // the test does not apply to the agent
)

// AgentTest is the result of one test in a report.
type AgentTest struct {
	Name    string   `json:"name"`
	Outcome string   `json:"outcome" enum:"passed,failed,skipped"`
	Detail  string   `json:"detail,omitempty"`
	Tasks   []string `json:"tasks,omitempty" doc:"Tasks assigned to the agent for this test"`
	Seconds float64  `json:"seconds"`
}

// TestReport is the result of running the certification suite against an agent.
type TestReport struct {
	Suite        string      `json:"suite"`
	AgentID      string      `json:"agent_id"`
	FleetID      string      `json:"fleet_id" doc:"Fleet that was restricted to the agent during the tests"`
	Model        string      `json:"model,omitempty"`
	Capabilities []string    `json:"capabilities"`
	StartedAt    time.Time   `json:"started_at"`
	EndedAt      time.Time   `json:"ended_at"`
	Tests        []AgentTest `json:"tests"`

	Version string         `json:"agent_version,omitempty" doc:"Version of the agent when the tests began"`
	Eval    *CertifiedEval `json:"eval,omitempty" doc:"Result of the test owner_cases. The cluster checks it against the fleet's tasks and their verdicts"`
}

// CertificationRequest requests a certificate based on a test report.
type CertificationRequest struct {
	Report json.RawMessage `json:"report" doc:"A TestReport; the digest of its exact bytes is stored in the audit record"`
	By     string          `json:"by,omitempty"`
}

// FleetCertification lists the certificates that agents need to receive a fleet's tasks.
type FleetCertification struct {
	FleetID   string       `json:"fleet_id,omitempty" doc:"* sets the default for fleets without their own requirements"`
	Demands   []TierDemand `json:"demands"`
	OnlyAgent string       `json:"only_agent,omitempty" doc:"Restricts the fleet's tasks to this agent, as during a test. It may still hand them off to the agent whose ID equals the fleet's"`
	Seconds   float64      `json:"for_seconds,omitempty" doc:"How long the setting applies; by default it does not expire"`
	EndsAt    *time.Time   `json:"ends_at,omitempty"`
	By        string       `json:"by,omitempty"`
	SetAt     *time.Time   `json:"set_at,omitempty"`
}

// TierDemand is the certificate required for a capability.
type TierDemand struct {
	Capability string `json:"capability" doc:"action:target; either part may be *"`
	Tier       string `json:"tier" enum:"blueprint,ready,certified"`

	EvalSet  string  `json:"eval_set,omitempty" doc:"Digest of an eval set, as sha256:HEX, that the certificate must have a score on"`
	MinScore float64 `json:"min_score,omitempty" doc:"Minimum share of correct cases in eval_set, from 0.5 to 1 in steps of 0.001; default 0.9"`
}

// maxModelBytes is the maximum length of a model name.
const maxModelBytes = 512

// Model returns the model named in the manifest's metadata, under model or
// resources.preferred_model. Changing the model invalidates the agent's certificate.
func (m *Manifest) Model() string {
	var x struct {
		Model     any `json:"model"`
		Resources struct {
			Preferred any `json:"preferred_model"`
		} `json:"resources"`
	}
	if len(m.Metadata) == 0 || json.Unmarshal(m.Metadata, &x) != nil { // metadata may have any shape
		return ""
	}
	for _, v := range []any{x.Model, x.Resources.Preferred} {
		if s, ok := v.(string); ok && s != "" {
			return strings.ToValidUTF8(s[:min(len(s), maxModelBytes)], "")
		}
	}
	return ""
}
