package node

import (
	"io"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/compliance/report"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// The configuration, summary and verification result of a compliance report.
type (
	ComplianceReport   = report.Config
	ComplianceSummary  = report.Summary
	ComplianceVerified = report.Verified
)

// Types for verifying a whole compliance report.
type (
	ComplianceVerifyOptions = report.Options
	ComplianceExport        = report.Export
)

// ComplianceScopeError means that the audit log has no regulation or fleet of the name that a report was asked for.
type ComplianceScopeError = report.ScopeError

// ErrReportUnsigned means that a report has no signature, and that there is no export to compare it with.
var ErrReportUnsigned = report.ErrUnsigned

// CompliancePeriod parses a year, month or day into a time range. The default is the month of now.
func CompliancePeriod(s string, now time.Time) (from, to time.Time, err error) {
	return report.Period(s, now)
}

// ComplianceTotals returns the totals of a report as text, given its first few kilobytes.
func ComplianceTotals(start []byte) string { return report.Totals(start) }

// WriteComplianceReport writes an unsigned report from an audit log export. It needs no cluster,
// and its memory use does not grow with the log. The client's ComplianceReport method returns a signed one.
func WriteComplianceReport(page io.Writer, export io.Reader, c ComplianceReport) (ComplianceSummary, error) {
	return report.Write(page, export, c)
}

// IsComplianceReport reports whether start, the first [ComplianceReportStart] bytes of a file,
// begins a compliance report.
func IsComplianceReport(start []byte) bool { return report.IsPage(start) }

// ComplianceReportStart is the number of bytes that IsComplianceReport needs.
const ComplianceReportStart = report.PageStart

// VerifyComplianceReport verifies a report against the public keys that sign the audit log. The parameter
// need is the number of signatures required; if it is 0, a majority is required.
//
// A signed report is verified as a whole. Of an unsigned page, only the rows with proofs are verified, and the
// result's Whole field is false. [VerifyWholeComplianceReport] rejects such a page.
func VerifyComplianceReport(page io.Reader, keys []string, need int) (ComplianceVerified, error) {
	return report.Verify(page, report.Options{Keys: keys, Need: need, RowsOnly: true})
}

// VerifyWholeComplianceReport fails if anything in a report was changed, unless o.RowsOnly is set.
func VerifyWholeComplianceReport(page io.Reader, o ComplianceVerifyOptions) (ComplianceVerified, error) {
	return report.Verify(page, o)
}

// Types for replaying past audit records against a rule pack.
type (
	ComplianceReplay     = compliance.Replayer
	ComplianceDifference = compliance.Difference
)

// NewComplianceReplay returns a replayer for the rule pack in text. The caller must pass each shard's audit
// records to the replayer in order.
func NewComplianceReplay(text []byte) (*ComplianceReplay, error) { return compliance.NewReplayer(text) }

// RankingReplay re-evaluates sampled leases with different agent ranking weights; see
// [Config.SampleLeases].
type RankingReplay = dispatch.Replay

// NewRankingReplay returns a replay with the given weights; see [Config.RankSuccess].
func NewRankingReplay(success, load, trust float64) (*RankingReplay, error) {
	return dispatch.NewReplay(success, load, trust)
}

// GateCheck is the compiled schema and expression of a quality gate.
type GateCheck = quality.Check

// CompileGate compiles a gate's schema and expression, to evaluate results exactly as a cluster does. The
// expression can use the given variables besides input and result.
func CompileGate(g api.Gate, variables ...string) (*GateCheck, error) {
	return quality.Compile(g, variables...)
}

// ReadVerdict parses the result of a gate's check task, as a cluster does. ok is false if it is no verdict.
func ReadVerdict(result []byte) (passed bool, reason string, ok bool) {
	return task.ReadVerdict(result)
}

// GateReplay evaluates past results against a quality gate.
type GateReplay = quality.Replay

// NewGateReplay returns a replay for a quality gate. It accepts the gate in the form used in a task or in the
// form that the cluster's gate list returns.
func NewGateReplay(gate []byte) (*GateReplay, error) { return quality.NewReplay(gate) }
