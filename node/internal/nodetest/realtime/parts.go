package realtime

import (
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Services holds the services of a member that tests inspect.
type Services struct {
	*route.Router
	Agents    *agents.Agents
	Audit     *audit.Audit
	Directory *directory.Directory
	Health    *health.Health
	Members   *members.Members
	Secrets   *credential.Credentials
	Tasks     *tasks.Tasks
}

// CoreOf returns the services of a node, or nil if it is no member.
func CoreOf(n *node.Node) *Services {
	r, _ := testhook.Inspect(n).Router.(*route.Router)
	if r == nil {
		return nil
	}
	return &Services{
		Router:    r,
		Agents:    testhook.Service[*agents.Agents](n),
		Audit:     testhook.Service[*audit.Audit](n),
		Directory: testhook.Service[*directory.Directory](n),
		Health:    testhook.Service[*health.Health](n),
		Members:   testhook.Service[*members.Members](n),
		Secrets:   testhook.Service[*credential.Credentials](n),
		Tasks:     testhook.Service[*tasks.Tasks](n),
	}
}

// ConfigOf returns the configuration of a node, with the defaults.
func ConfigOf(n *node.Node) node.Config { return *testhook.Inspect(n).Config.(*node.Config) }

// RingOf returns the cluster's keys, as a node knows them.
func RingOf(n *node.Node) *keyring.Ring { return testhook.Inspect(n).Ring.(*keyring.Ring) }
