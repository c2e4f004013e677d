//go:build e2e

package backlog

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

var wholeCrew = []string{"--agents", "claude=2,codex=1,gemini=1,opencode=1", "--review", "codex,claude"}

// TestTwentyTasks takes one backlog and one target branch through every way in which a task can end. It
// adds the tasks in four batches, so that each fault meets the intended task and agent in any schedule.
func TestTwentyTasks(t *testing.T) {
	t.Parallel()
	h := newWorld(t).newHost("laptop")
	h.createRepository()
	if *realAgents != "" {
		h.run("env", "QUORATE_TOKEN="+h.access.Token, "quorate", "connect", "--yes", "--fleet", fleet, "claude-code", "codex", "gemini-cli", "opencode")
	}
	checkCheckout := h.leaveUncommittedWork()

	h.runWithoutWork()
	h.runFeedback()
	h.runCostCaps()
	h.runUsageLimits()
	h.runKills()
	h.runWithoutWork()

	if len(h.tickets) != 20 {
		t.Errorf("the scenario has %d tasks", len(h.tickets))
	}
	h.checkOutcomes()
	h.checkReflog()
	checkCheckout()
}

// finish waits for a run, and checks its exit code.
func (r *runner) finish(want int) {
	r.t.Helper()
	if code := r.wait(); code != want {
		r.t.Fatalf("the runner exited with %d, want %d", code, want)
	}
}

// runWithoutWork runs the crew on a backlog that is empty, or has only tasks that failed or need a person.
func (h *host) runWithoutWork() {
	before := h.model.requests.Load()
	h.start(wholeCrew...).finish(0)
	if n := h.model.requests.Load() - before; n != 0 {
		h.t.Errorf("a run without work made %d model calls", n)
	}
}

// runFeedback runs ten tasks that go back to their agent or need a person.
func (h *host) runFeedback() {
	left, right := conflicting()
	rename, imports := incompatible()
	red, alsoRed, hopeless := repaired("red"), repaired("also-red"), neverPasses("hopeless")
	sloppy, curious := reviewed("sloppy"), asking("curious")
	tickets := onePerAgent(4, left, right, rename, imports, red, alsoRed, hopeless, sloppy, curious, unchanged("idle"))
	h.add(tickets)
	h.start(wholeCrew...).finish(1)

	if it := h.report()[curious.title()]; it.Status != "needs_you" || !strings.Contains(it.Detail, question) {
		h.t.Fatalf("the task with a question is %+v", it)
	}
	h.run("env", h.token("owner", "submitter"), "quorate", "crew", "reply", curious.id, answer) // an agent may not answer
	h.start(wholeCrew...).finish(0)

	h.checkFeedback("src/fruit", left, right)
	if !h.sawResult(conflictMarkers, left, right) {
		h.t.Error("no agent found conflict markers in its worktree")
	}
	h.checkFeedback(brokenImport, rename, imports)
	for _, k := range []*ticket{red, alsoRed, hopeless} {
		h.checkFeedback("FAIL: "+k.path(), k)
	}
	if n := len(h.model.turnsOf(hopeless)); n != 4 {
		h.t.Errorf("a task whose tests never pass had %d turns, want one and three repairs", n)
	}
	h.checkFeedback(finding, sloppy)
	calls := h.model.callsOf(sloppy)
	if slices.ContainsFunc(calls, func(c call) bool { return c.review && c.agent == calls[0].agent }) {
		h.t.Errorf("%s reviewed its own change", calls[0].agent)
	}
	h.checkFeedback(answer, curious)
	h.checkCosts(tickets, false)
}

// runCostCaps gives Claude Code, which can stop itself, and Codex, which cannot, a task that exceeds its cap.
func (h *host) runCostCaps() {
	const limit = 1.0
	tickets := onePerAgent(2, costly("costly-1"), costly("costly-2"))
	h.add(tickets)
	h.start("--agents", "claude=1,codex=1", "--task-budget", fmt.Sprint(limit)).finish(1)
	for _, k := range tickets {
		turn := 2 * price(h.model.callsOf(k)[0].agent, 1000, costlyTokens)
		if bill := h.model.billOf(k); bill < limit || bill > limit+turn {
			h.t.Errorf("%s was billed $%.2f, want the cap of $%.2f and at most one more turn of $%.2f", k.key, bill, limit, turn)
		}
	}
	h.checkCosts(tickets, true)
}

// runUsageLimits stops Claude Code and Codex in the middle of a task each. Gemini CLI finishes both.
func (h *host) runUsageLimits() {
	tickets := onePerAgent(3, limited("limit-1", "gemini"), limited("limit-2", "gemini"), limited("limit-3", "gemini"))
	h.add(tickets)
	subscriber := *h // Claude Code reports when its limit resets only with a subscription
	subscriber.env = append(slices.Clone(h.env), "ANTHROPIC_API_KEY=", "CLAUDE_CODE_OAUTH_TOKEN=not-a-real-token")
	subscriber.start("--agents", "claude=1,codex=1,gemini=1").finish(0)
	h.checkCosts(tickets, true)
	var turns []string
	for _, k := range tickets {
		for _, turn := range h.model.turnsOf(k) {
			turns = append(turns, turn.agent)
		}
	}
	if slices.Sort(turns); !slices.Equal(turns, []string{"claude", "codex", "gemini", "gemini", "gemini"}) {
		h.t.Errorf("the turns went to %v; an agent at its limit must get no other", turns)
	}
}

// runKills kills the runner during a turn and during a merge's tests, and the tasks' leader during another turn.
func (h *host) runKills() {
	inTurn := newTicket("kill-turn")
	inTurn.work = func(c *call) reply {
		return c.do(shell("echo BUG > %s; hang turn; echo done > %[1]s", inTurn.path()))
	}
	var leader *proc.Node
	eventually(h.t, "the task shard to have a leader", func() bool {
		leaders, _ := h.cluster.Leaders(h.t.Context()) // empty during an election
		leader = h.cluster.Node(leaders[1])
		return leader != nil
	})
	var once sync.Once
	onNode := repaired("kill-node").first(func(*call) { once.Do(leader.Kill) })
	h.add([]*ticket{inTurn, newTicket("kill-merge"), onNode, repaired("bystander-1"), newTicket("bystander-2")})

	h.setTrap("turn")
	h.setTrap("merge")
	for range 2 {
		r := h.start(wholeCrew...)
		h.killInTrap(r)
		r.wait()
	}
	h.start(wholeCrew...).finish(0)
	if leader.Running() {
		h.t.Error("no node was killed")
	}
}
