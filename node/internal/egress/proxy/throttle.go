package proxy

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// maxThrottled limits the held tasks that a node examines for one rejected call.
const maxThrottled = 1024

// throttleNotice notifies nodes that a call was rate limited until a known time.
type throttleNotice struct {
	Caller heldTasksRequest `json:"caller"`
	Limit  lease.Throttle   `json:"limit"`
}

// callerTasks returns a query for the tasks that a call may have been made for. If several agents share the
// caller's token, the query covers all of them, unless the request's headers name an agent or task.
func callerTasks(r *http.Request, c *call) heldTasksRequest {
	caller := api.CallerOf(r.Context())
	q := heldTasksRequest{Agent: r.Header.Get(agentHeader), Task: r.Header.Get(taskHeader), Mine: caller.Agents, And: c.of.Agents, Fleet: cmp.Or(caller.Fleet, c.of.Fleet)}
	if len(q.Mine) == 0 {
		q.Agent = c.who.Agent
	}
	return q
}

// refused marks the caller's tasks as throttled if err reports a spent budget or a busy origin.
func (n *Proxy) refused(c *call, err error) {
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == "budget_spent" || e.Code == "upstream_busy") {
		n.throttle(c, n.LedgerMillis()+int64(e.After), e.Detail)
	}
}

// throttle marks the caller's tasks as throttled on every node. If such a task then fails, it is deferred
// until untilMillis.
func (n *Proxy) throttle(c *call, untilMillis int64, reason string) {
	notice := throttleNotice{c.tasks, lease.Throttle{UntilMillis: untilMillis, Fleet: c.tasks.Fleet, Reason: reason}}
	n.NotifyPeers(route.NotifyThrottled, notice)
	n.markThrottled(0, notice)
}

func (n *Proxy) markThrottled(_ uint64, notice throttleNotice) {
	q := notice.Caller
	for _, held := range n.agents.Holds.HeldBy(q.matchesAgent, maxThrottled) {
		if q.Task == "" || q.Task == held.ID.String() {
			n.agents.Holds.SetThrottle(held.ID, &notice.Limit)
		}
	}
}

func (q heldTasksRequest) matchesAgent(id string) bool {
	return (q.Agent == "" || q.Agent == id) && api.Caller{Agents: q.Mine}.SpeaksFor(id) && api.Caller{Agents: q.And}.SpeaksFor(id)
}
