package api

import (
	"encoding/json"
	"time"
)

// RulePack is a stored compliance rule pack. Versions are immutable, so a change requires a new
// version.
type RulePack struct {
	Name       string          `json:"name" doc:"ID@version"`
	Title      string          `json:"title,omitempty"`
	Regulation string          `json:"regulation,omitempty"`
	RuleCount  int             `json:"rule_count"`
	SHA256     string          `json:"sha256" doc:"Hex SHA-256 of the text"`
	EnteredBy  string          `json:"entered_by,omitempty"`
	EnteredAt  time.Time       `json:"entered_at"`
	Fleets     []string        `json:"fleets" doc:"Fleets that are bound to it; * stands for all fleets"`
	PinnedIn   []string        `json:"pinned_in,omitempty" doc:"Fleets whose record pins it"`
	Rules      json.RawMessage `json:"rules,omitempty" doc:"The parsed rules; omitted in lists"`
	Text       string          `json:"text,omitempty" doc:"The YAML as submitted; omitted in lists"`
}

// PackPage lists rule packs, sorted by name.
type PackPage struct {
	Packs []RulePack `json:"packs"`
}

// PackText is a request to add a rule pack.
type PackText struct {
	Text string `json:"text" doc:"YAML"`
	By   string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// FleetPacks lists, in order, the packs that a fleet's intents are checked against.
type FleetPacks struct {
	FleetID   string   `json:"fleet_id,omitempty"`
	Packs     []string `json:"packs" doc:"Pack names as ID@version; empty unbinds the fleet"`
	By        string   `json:"by,omitempty"`
	Inherited []string `json:"inherited,omitempty" doc:"Read-only: packs that also apply, because they are pinned or bound to fleet *"`
	Warning   string   `json:"warning,omitempty" doc:"Read-only"`
}

// ComplianceRequest is a request to evaluate an intent against the rules without declaring it.
type ComplianceRequest struct {
	Task    TaskSpec `json:"task" doc:"The intent as it would be submitted"`
	AgentID string   `json:"agent_id,omitempty" doc:"Agent that would perform the intent"`
	Packs   []string `json:"packs,omitempty" doc:"Packs to use instead of those bound to the fleet"`
	Text    string   `json:"pack_text,omitempty" doc:"An additional pack in YAML, evaluated after the others"`
}

// RuleViolation describes a violated rule.
type RuleViolation struct {
	Pack      string            `json:"pack"`
	Rule      string            `json:"rule"`
	Reference string            `json:"regulation_ref,omitempty"`
	Severity  string            `json:"severity" enum:"critical,warning"`
	Effect    string            `json:"effect" enum:"refuse,require_approval,raise_level,warn"`
	Message   string            `json:"message"`
	Why       string            `json:"why" doc:"The validation that failed and its finding"`
	Evidence  map[string]string `json:"evidence_sha256,omitempty" doc:"Maps each field to the SHA-256 of its JSON"`
}

// ComplianceDecision is the result of evaluating an intent against the rules.
type ComplianceDecision struct {
	Decision   string          `json:"decision" enum:"allow,refuse,require_approval,raise_level" doc:"The strictest effect; the other fields list all effects"`
	Packs      []string        `json:"packs" doc:"Packs evaluated, in order"`
	Triggered  int             `json:"rules_triggered"`
	Approvers  int             `json:"approvers_required,omitempty" doc:"Minimum number of approvers"`
	Guarantee  string          `json:"guarantee_required,omitempty" doc:"Minimum guarantee level"`
	Violations []RuleViolation `json:"violations"`
	Controls   []Control       `json:"controls,omitempty" doc:"Each policy control and its verdict"`
}
