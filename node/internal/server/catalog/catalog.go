package catalog

import (
	"reflect"

	"github.com/quorate/quorate/node/internal/admin/apply"
	"github.com/quorate/quorate/node/internal/admin/backups"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/offboard"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/collab/election"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/collab/pitfall"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/remote"
	"github.com/quorate/quorate/node/internal/egress/webhook"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/policy/reporting"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/registry"
	"github.com/quorate/quorate/node/internal/registry/certification"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/declaration"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/keyed"
	"github.com/quorate/quorate/node/internal/work/limit"
	"github.com/quorate/quorate/node/internal/work/schedule"
	"github.com/quorate/quorate/node/internal/work/sites"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/streams"
	"github.com/quorate/quorate/node/internal/work/taskfile"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// New returns the table of all operations; see [ops.NewTable]. find may be nil if the table is only
// used to describe them.
func New(find func(reflect.Type) (any, error)) *ops.Table {
	return ops.NewTable(find, tasks.Ops, steps.Ops, keyed.Ops, streams.Ops, taskfile.Ops, agents.Ops, directory.Ops, eligibility.Ops, remote.Ops, handoff.Ops,
		schedule.Ops, limit.Ops, declaration.Ops, reserve.Ops, pitfall.Ops, message.Ops, election.Ops, audit.Ops, health.Ops,
		members.Ops, fleet.Ops, rules.Ops, quality.Ops, reporting.Ops, blueprint.Ops, authn.Ops, keyring.Ops, credential.Ops, webhook.Ops, identity.Ops, registry.Ops, certification.Ops,
		apply.Ops, offboard.Ops, backups.Ops, sites.Ops)
}
