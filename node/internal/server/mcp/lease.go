package mcp

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// lease identifies a held task. Models see it as one string, TASK.EPOCH.AGENT, so that they cannot
// mix up its parts.
type lease struct {
	task, agent string
	epoch       uint64
}

// leaseSeconds is the lease duration for MCP agents. It is long enough for a build.
const leaseSeconds = 15 * 60

func (l lease) String() string { return fmt.Sprintf("%s.%d.%s", l.task, l.epoch, l.agent) }

func readLease(text string) (l lease, err error) {
	parts := strings.SplitN(strings.TrimSpace(text), ".", 3)
	if len(parts) == 3 {
		l.task, l.agent = parts[0], parts[2]
		l.epoch, err = strconv.ParseUint(parts[1], 10, 64)
	}
	if len(parts) != 3 || err != nil || l.task == "" || l.agent == "" {
		return l, problem.BadParameter.Errorf("invalid lease %.80q: use the value returned by claim_task or declare_effect", text)
	}
	return l, nil
}

func (l lease) claim() api.Claim {
	return api.Claim{AgentID: l.agent, Epoch: l.epoch, LeaseSeconds: leaseSeconds}
}
