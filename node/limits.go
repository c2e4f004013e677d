package node

import (
	"slices"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/node/policy"
)

// Size limits of a task's text fields, in bytes.
const (
	MaxNameBytes        = spec.MaxNameBytes        // action, target, fleet, session
	MaxKeyBytes         = spec.MaxKeyBytes         // idempotency key
	MaxDescriptionBytes = spec.MaxDescriptionBytes // description
)

// MaxLeases is the maximum number of tasks that an agent can lease in one call.
const MaxLeases = lease.MaxLeases

// Values of Config.AuditLevel. AuditLog only stores records; AuditHash also builds a Merkle tree
// for proofs.
const (
	AuditLog  = audit.AuditLog
	AuditHash = audit.AuditHash
)

// The type of Config.Policy, its argument and its result.
type (
	Policy = policy.Func
	Intent = policy.Intent
	Ruling = policy.Ruling
)

// ExamplePack returns a small example rule pack as YAML.
func ExamplePack() []byte { return slices.Clone(compliance.Example) }

// ExamplePacks returns the latest version of every bundled rule pack, by ID.
func ExamplePacks() map[string][]byte { return compliance.Examples() }

// ExamplePackNamed returns a bundled rule pack. The name is ID@version, or an ID for the latest version.
func ExamplePackNamed(name string) (text []byte, ok bool) { return compliance.ExampleNamed(name) }

// Limits per call.
const (
	MaxSubmit        = tasks.MaxSubmit // tasks to submit
	MaxCancel        = tasks.MaxCancel // tasks to cancel together
	MaxReasonBytes   = tasks.MaxReasonBytes
	MaxEvidenceBytes = tasks.MaxEvidenceBytes
)

// MinTaskRetention is the minimum retention of finished tasks.
const MinTaskRetention = tasks.MinTaskRetention

// Limits on agents' requests.
const (
	MaxCapabilities  = directory.MaxCapabilities // per manifest
	MaxManifestBytes = directory.MaxManifestBytes
	MaxSettle        = agents.MaxSettle // settlements per call
	MaxProgressBytes = agents.MaxProgressBytes
	MaxErrorBytes    = agents.MaxErrorBytes
)

// DefaultRepairAfter is how long a member may be down before its replicas move.
const DefaultRepairAfter = members.DefaultRepairAfter
