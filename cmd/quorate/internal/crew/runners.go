package crew

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// deadRunnerWait is how long the cluster may take to notice that a runner was killed.
const deadRunnerWait = 10 * time.Second

// announcement is the heartbeat interval of a run that has not started its workers. It sends none, so it
// counts as lost after three intervals if it is killed before then.
const announcement = 30 * time.Second

// agentPrefix begins the IDs of this host's agents for an action.
func agentPrefix(action string) string { return action + "-" + logins.Hostname() }

// joinRunners announces this run to the backlog's other runs. It fails if one of them merges somewhere
// else. Each run registers before it looks, so of two that start together, at least one sees the other.
func (r *runner) joinRunners(ctx context.Context) error {
	id, target := agentPrefix(backlog.MergeAction)+"-"+strings.ToLower(rand.Text()[:12])+backlog.RunnerSuffix, r.Repo.TargetID(r.Into)
	_, err := r.Client.Register(ctx, api.Manifest{AgentID: id, Version: target, FleetID: r.Fleet, Dedicated: r.Fleet != "",
		Heartbeat:    announcement.Seconds(),
		Capabilities: []api.Capability{{Action: backlog.MergeAction, Target: r.Backlog}}})
	if err != nil {
		return err
	}
	r.merger = id
	for end := time.Now().Add(deadRunnerWait); ; {
		page, err := r.Client.Agents(ctx, api.AgentFilter{Action: backlog.MergeAction, Target: r.Backlog, FleetID: r.Fleet, State: "healthy", Limit: api.MaxPage})
		if err != nil {
			return err
		}
		others := slices.DeleteFunc(page.Agents, func(a api.Agent) bool {
			return a.AgentID == id || !strings.HasPrefix(a.AgentID, backlog.MergeAction+"-")
		})
		i := slices.IndexFunc(others, func(a api.Agent) bool { return a.Version != target })
		if i < 0 {
			return r.shareBudget(ctx, others)
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s already merges this backlog into %s, and this run would merge it into %s; to share a backlog, give every run --remote and the same --into, and start them in the same directory of the repository",
				others[i].AgentID, others[i].Version, target)
		}
		if !ctxtime.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// shareBudget makes the budget count from the start of the oldest of the other runs.
func (r *runner) shareBudget(ctx context.Context, others []api.Agent) error {
	if len(others) == 0 || r.budget.resumed {
		return nil
	}
	oldest := slices.MinFunc(others, func(a, b api.Agent) int { return a.RegisteredAt.Compare(b.RegisteredAt) })
	tasks, err := board.Tasks(ctx, r.Client, r.Fleet, r.Backlog)
	if err != nil {
		return err
	}
	if spent := r.budget.join(tasks, oldest.RegisteredAt); r.Budget > 0 {
		r.say("Joining %s, whose run has used %s of the budget.", oldest.AgentID, dollars(spent))
	}
	return nil
}

// deregister removes this run's merge queue, and the agents of this host's killed runs, which quorate
// doctor would report. After an error, the next run tries again.
func (r *runner) deregister(ctx context.Context) {
	if r.merger == "" || r.Client.Deregister(ctx, r.merger) != nil {
		return
	}
	for _, action := range []string{backlog.Action, backlog.MergeAction} {
		page, _ := r.Client.Agents(ctx, api.AgentFilter{Action: action, Target: r.Backlog, FleetID: r.Fleet, State: "offline"})
		for i := range page.Agents {
			if id := page.Agents[i].AgentID; strings.HasPrefix(id, agentPrefix(action)+"-") {
				_ = r.Client.Deregister(ctx, id)
			}
		}
	}
}
