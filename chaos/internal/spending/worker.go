package spending

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

const (
	agent        = "spender"
	askAction    = "ask"  // an ordinary task
	buyAction    = "buy"  // an effect
	planAction   = "plan" // a root, which makes no calls
	verifyAction = "inspect"
	target       = "tokens"

	neededCalls = 8 // responses that an ordinary task needs; an effect needs half of them
	burstCalls  = 3 // at once
	pollWait    = 5 * time.Second
	hangTimeout = time.Second
	// promptTime bounds a report that no failover has delayed.
	promptTime = time.Second
)

// poll leases tasks until ctx ends, and performs each in a goroutine of its own.
func (l *Load) poll(ctx context.Context) {
	manifest := api.Manifest{AgentID: agent}
	for _, action := range []string{askAction, buyAction, planAction, verifyAction} {
		manifest.Capabilities = append(manifest.Capabilities, api.Capability{Action: action, Target: target})
	}
	for ctx.Err() == nil {
		var response api.Leases
		sent := time.Now()
		if l.Poll(ctx, l.AnyDirect(), manifest, ordinaryTasks+effectTasks, pollWait, &response) != nil {
			continue
		}
		for _, task := range response.Tasks {
			l.workers.Go(func() { l.perform(ctx, task, sent) })
		}
	}
}

func (l *Load) perform(ctx context.Context, task api.Lease, sent time.Time) {
	if task.Action == verifyAction {
		l.verify(ctx, task)
		return
	}
	if task.Action == planAction {
		l.Settle(ctx, agent, api.Settlement{TaskID: task.TaskID, Epoch: task.Epoch, Verdict: api.VerdictComplete})
		return
	}
	var index int
	if err := json.Unmarshal(task.Input, &index); err != nil {
		l.report(ruleResume, "task %s has lost its input: %v", task.TaskID, err)
		return
	}
	l.mu.Lock()
	h := &holder{load: l, round: l.rounds[index], task: task}
	l.mu.Unlock()
	if task.Action == buyAction {
		h.performEffect(ctx, sent)
	} else {
		h.performOrdinary(ctx)
	}
}

// holder is one attempt. It belongs to one goroutine.
type holder struct {
	load  *Load
	round *round
	task  api.Lease
}

// response classifies the proxy's response. Of several, a holder acts on the highest.
type response int

const (
	answered response = iota
	failed            // also an outage or an interrupted call
	spent             // the budget has refused the call until it resets, or for good
)

func (h *holder) performOrdinary(ctx context.Context) {
	l := h.load
	outcome := api.Settlement{TaskID: h.task.TaskID, Epoch: h.task.Epoch, Verdict: api.VerdictComplete}
	got := h.callModel(neededCalls)
	if got != answered {
		outcome.Verdict = api.VerdictFail
		outcome.Error = "the model did not answer"
	}
	if got != spent || !h.failAfterRefusal(ctx, outcome) {
		l.Settle(ctx, agent, outcome)
	}
}

// failAfterRefusal renews, calls and fails through one node without a pause, so that this node must know of the
// refusal. It reports whether the node has answered the failure.
func (h *holder) failAfterRefusal(ctx context.Context, failure api.Settlement) bool {
	l := h.load
	node := h.anyNode()
	if h.renew(node) != nil || h.callOnce(node, reportsUsage) != spent {
		return false
	}
	sent := time.Now()
	verdict := caller.SettleAt(ctx, node, agent, failure)
	if verdict == nil || verdict.Error != nil || time.Since(sent) > promptTime {
		return verdict != nil
	}
	if h.round.perTask() {
		l.require(ruleDeferral, verdict.State == "failed", h.round, "task %s is %s after its own limit refused it", failure.TaskID, verdict.State)
		return true
	}
	var task api.Task
	if caller.CallNode(h.round.ctx, node, http.MethodGet, "/v1/tasks/"+failure.TaskID, nil, &task) == nil && task.Epoch == failure.Epoch {
		l.require(ruleDeferral, task.Attempts < h.task.Attempt, h.round, "task %s has used attempt %d for a refusal", task.TaskID, task.Attempts)
	}
	return true
}

// anyNode returns one of the round's nodes. Once those may have been removed, no rule counts them, and it returns any node.
func (h *holder) anyNode() wire.Client {
	l := h.load
	l.mu.Lock()
	mayBeRemoved := l.keepsLosing
	l.mu.Unlock()
	if mayBeRemoved {
		return l.AnyDirect()
	}
	return h.round.nodes[l.Draw(len(h.round.nodes))]
}

func (h *holder) renew(node wire.Client) error {
	return caller.CallNode(h.round.ctx, node, http.MethodPost, "/v1/tasks/"+h.task.TaskID+"/renew", api.Claim{AgentID: agent, Epoch: h.task.Epoch}, nil)
}

// callModel makes bursts of calls until the task has the needed responses, counting those of earlier attempts, or a call
// fails. The tasks that a restore has left over need none.
func (h *holder) callModel(needed int) response {
	for h.round.ctx.Err() == nil && h.responses() < needed {
		if h.renew(h.anyNode()) != nil {
			return failed
		}
		var burst sync.WaitGroup
		responses := make([]response, min(burstCalls, max(1, needed-h.responses())))
		for i := range responses {
			burst.Go(func() { responses[i] = h.callOnce(h.anyNode(), h.drawBehaviour()) })
		}
		burst.Wait()
		if worst := slices.Max(responses); worst != answered {
			return worst
		}
	}
	return answered
}

func (h *holder) drawBehaviour() behaviour {
	if n := behaviour(h.load.Draw(20)); n <= hangs {
		return n
	}
	return reportsUsage
}

func (h *holder) responses() (n int) {
	h.load.mu.Lock()
	defer h.load.mu.Unlock()
	for _, c := range h.round.calls {
		if c.task == h.task.TaskID && c.delivered {
			n++
		}
	}
	return n
}

// naming adds the headers with which a call names its lease.
type naming struct {
	next http.RoundTripper
	task string
}

func (n naming) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Quorate-Task", n.task)
	r.Header.Set("X-Quorate-Agent", agent)
	return n.next.RoundTrip(r)
}

// callOnce sends one call through a node's proxy.
func (h *holder) callOnce(node wire.Client, b behaviour) response {
	l := h.load
	r := h.round
	c := &call{task: h.task.TaskID, account: r.accountOf(&h.task), tokens: callTokens - l.Draw(callTokens/2), behaviour: b}
	l.mu.Lock()
	body := json.RawMessage(fmt.Appendf(nil, `{"model":"mock","max_tokens":%d,"messages":[{"role":"user","content":"%d"}]}`, callTokens, len(l.calls)))
	l.calls = append(l.calls, c)
	r.calls = append(r.calls, c)
	l.mu.Unlock()
	timeout := caller.RequestTimeout
	if b == hangs {
		timeout = hangTimeout
	}
	node.HTTP = &http.Client{Transport: naming{node.HTTP.Transport, c.task}, Timeout: timeout}
	err := node.Do(r.ctx, http.MethodPost, "/v1/proxy/"+r.budget.Name+"/v1/chat/completions", body, nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	c.delivered = err == nil
	c.refused = caller.CodeOf(err) == "budget_spent"
	if err == nil {
		return answered
	}
	// A refusal with a short delay concerns the share of an unreachable node.
	if problem := wire.Problem(err); !c.refused || problem.Retry != api.RetryNo && problem.After < int(time.Hour.Milliseconds()) {
		return failed
	}
	r.isSpent()
	if !r.lossy {
		admitted := billOf(r.callsByAccount()[c.account]).admissible
		l.require(ruleRefusal, admitted*callTokens >= r.limit, r, "it refused a call after at most %d others", admitted)
	}
	return spent
}
