//go:build e2e

package backlog

import "testing"

// TestTwoHostsShareABacklog runs two runners with their own clones of a bare remote. One is killed after
// the remote has accepted its merge, but before it knows that. The other must not merge that task again.
func TestTwoHostsShareABacklog(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	server, first, second := w.newHost("server"), w.newHost("first"), w.newHost("second")
	first.createRepository()
	first.createOrigin(server)
	second.git("clone", server.repo, ".")
	checkFirst, checkSecond := first.leaveUncommittedWork(), second.leaveUncommittedWork()

	left, right := conflicting()
	first.add(onePerAgent(2, left, right))
	red := repaired("red")
	second.add([]*ticket{red})
	// This task needs the results of both hosts.
	last := newTicket("last")
	last.work = func(c *call) reply {
		return c.do(shell("grep -q cherry src/fruit && grep -q damson src/fruit && echo done > %s", last.path()))
	}
	second.add([]*ticket{last}, "--after", left.id, "--after", right.id, "--after", red.id)
	w.write(server.repo+"/hooks/post-receive", "#!/bin/sh\n"+
		"if grep -q refs/heads/"+target+" && git cat-file -e "+target+":"+last.path()+" 2>/dev/null; then hang push; fi\n")
	w.setTrap("push")

	flags := func(agent string) []string {
		return []string{"--agents", agent + "=1", "--remote", "origin", "--keep-running"}
	}
	runners := []*runner{first.start(flags("claude")...), second.start(flags("codex")...)}
	killed := w.killInTrap(runners...)
	runners[killed].killDescendants() // they include the remote's hook, because the remote is a directory
	survivor := runners[1-killed]
	eventually(t, "the other runner to finish the backlog", func() bool {
		for _, it := range first.report() {
			if it.Status != "merged" && it.Status != "failed" && it.Status != "needs_you" {
				return survivor.exited()
			}
		}
		return true
	})
	survivor.kill()

	server.checkOutcomes()
	server.checkReflog()
	server.checkCosts(w.tickets, false)
	checkFirst()
	checkSecond()
}

// createOrigin makes server's repository a bare copy of h's, and its origin.
func (h *host) createOrigin(server *host) {
	server.git("clone", "--bare", h.repo, ".")
	server.git("remote", "remove", "origin")
	server.git("config", "core.logAllRefUpdates", "always")
	h.git("remote", "add", "origin", server.repo)
}
