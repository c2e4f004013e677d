package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"
)

// CheckBlueprintAction is the action of a task that runs a blueprint's checks. Its target is the ID
// of the agent on the host, its input is a [BlueprintRequest], and its result is a [BlueprintReport].
const CheckBlueprintAction = "check-blueprint"

// MetricTokensPerSec is the metric of a check that prints the model's throughput.
const MetricTokensPerSec = "tokens_per_sec"

// BlueprintCheck is a shell command that tests whether a host runs a blueprint.
type BlueprintCheck struct {
	Name    string  `json:"name"`
	Run     string  `json:"run" doc:"Command for sh -c; it must exit with 0"`
	Expect  string  `json:"expect,omitempty" doc:"Text that the standard output must contain"`
	Metric  string  `json:"metric,omitempty" enum:"tokens_per_sec" doc:"The last line of the standard output is this measurement"`
	Seconds float64 `json:"timeout_seconds,omitempty" doc:"Default 60, at most 3600"`
}

// ChecksDigest identifies a blueprint's checks, so that a host's owner can allow exactly these.
func (b *Blueprint) ChecksDigest() string {
	text, _ := json.Marshal(append([]BlueprintCheck{}, b.Checks...)) // decoded from JSON, so it encodes
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

// BlueprintRequest asks an agent to run the checks that its owner allowed. It contains no commands.
type BlueprintRequest struct {
	Blueprint string `json:"blueprint"`
	Digest    string `json:"checks_digest"`
}

// BlueprintReport is an agent's account of its host and of a blueprint's checks.
type BlueprintReport struct {
	BlueprintRequest
	Hardware BlueprintHardware `json:"hardware"`
	Results  []BlueprintResult `json:"results" doc:"In a stored run, the hardware checks come first"`
}

// BlueprintHardware describes the host of a verification.
type BlueprintHardware struct {
	BlueprintSystem
	Arch     string `json:"arch,omitempty"`
	CPUs     int    `json:"cpus,omitempty"`
	Declared bool   `json:"declared,omitempty" doc:"The host's owner gave some of the values; otherwise all were detected"`
}

// BlueprintResult is the result of one check.
type BlueprintResult struct {
	Name    string  `json:"name"`
	Passed  bool    `json:"passed"`
	Detail  string  `json:"detail,omitempty"`
	Seconds float64 `json:"seconds,omitempty"`
	Value   float64 `json:"value,omitempty" doc:"The check's metric"`
}

// BlueprintRun is a recorded verification of a blueprint on one host.
type BlueprintRun struct {
	BlueprintReport
	AgentID      string    `json:"agent_id"`
	TaskID       string    `json:"task_id"`
	At           time.Time `json:"at"`
	Passed       bool      `json:"passed"`
	TokensPerSec float64   `json:"tokens_per_sec,omitempty" doc:"Measured by a check"`
}
