package prune

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
)

// Agents that register under a new ID at each start would fill the control shard, which is in memory.
const (
	agentInterval   = time.Minute
	maxAbsentAgents = 4096
	minAbsence      = time.Hour
)

// pruneAgents deregisters the longest absent agents beyond maxAbsentAgents. Only the control shard's leader does so.
func (s *Service) pruneAgents() {
	st, _ := s.r.Store.ShardStatus(spec.ControlShard) // read before the agents, so that a later registration survives
	if !st.Ready || s.r.FormatOf(spec.ControlShard) < ledger.Format3 {
		return
	}
	var agents []ledger.Agent
	s.r.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			if a.State == ledger.AgentUnresponsive || a.State == ledger.AgentOffline {
				agents = append(agents, ledger.Agent{ID: a.ID, UpdatedMillis: a.UpdatedMillis})
			}
		})
	})
	var cmds []ledger.Command
	for _, a := range surplusAgents(agents, s.r.LedgerMillis()) {
		cmds = append(cmds, &ledger.AgentDeregisterAsOf{ID: a.ID, AsOf: st.Applied})
	}
	if len(cmds) > 0 {
		s.r.DoLocal(s.r.Ctx, spec.ControlShard, cmds) // the next round repeats what fails
		s.r.Cfg.Logger.Info("pruned the longest absent agents", "layer", "L3", "agents", len(cmds))
	}
}

// surplusAgents returns the absent agents to deregister.
func surplusAgents(absent []ledger.Agent, nowMillis int64) []ledger.Agent {
	slices.SortFunc(absent, func(a, b ledger.Agent) int { return cmp.Compare(a.UpdatedMillis, b.UpdatedMillis) })
	return slices.DeleteFunc(absent[:max(len(absent)-maxAbsentAgents, 0)], func(a ledger.Agent) bool {
		return a.UpdatedMillis > nowMillis-minAbsence.Milliseconds()
	})
}
