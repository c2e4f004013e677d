//go:build e2e

package backlog

import (
	"fmt"
	"sync/atomic"

	"github.com/quorate/quorate/chaos/internal/scriptmodel"
)

// testScript is the test suite of the repository that the agents work on.
const testScript = `status=0
fail() { echo "FAIL: $*"; status=1; }
for f in src/*; do
  grep -q BUG "$f" && fail "$f has a bug"
  grep -q '^[<=>]\{7\}' "$f" && fail "$f has conflict markers"
done
for f in imports/*; do
  [ -e "src/$(cat "$f")" ] || fail "$f imports a missing file"
done
for f in tests/*; do
  [ ! -e "$f" ] || sh "$f" || status=1
done
exit $status
`

// baseFiles is the first commit of that repository.
var baseFiles = map[string]string{
	"test.sh": testScript, "README": "A shop.\n", "imports/main": "fruit\n", "src/fruit": "banana\n", "src/tax": "rate 20\n",
}

type reply = scriptmodel.Reply

// A ticket is one task of the backlog, with the model's script for it and the expected outcome.
type ticket struct {
	key    string
	work   func(*call) reply
	review func() reply // nil approves

	status string            // in the final report
	reason string            // a regular expression for the report's detail
	files  map[string]string // on the target if it is merged, else on its own branch; "" is a deleted file

	id string // the task, once it is added
}

func (k *ticket) title() string { return "Implement " + k.key }
func (k *ticket) path() string  { return "src/" + k.key }

func newTicket(key string) *ticket {
	k := &ticket{key: key, status: "merged"}
	k.files = map[string]string{k.path(): "done\n"}
	k.work = func(c *call) reply { return c.do(reply{Write: k.path(), Content: "done\n"}) }
	return k
}

// do makes the tool calls one after another, and then ends the turn.
func (c *call) do(tools ...reply) reply {
	if len(c.results) < len(tools) {
		return tools[len(c.results)]
	}
	return reply{Text: "Finished.\nOutcome: done"}
}

func shell(format string, args ...any) reply { return reply{Shell: fmt.Sprintf(format, args...)} }

// first runs before each of the ticket's calls.
func (k *ticket) first(before func(*call)) *ticket {
	work := k.work
	k.work = func(c *call) reply {
		before(c)
		return work(c)
	}
	return k
}

// onePerAgent holds the tickets' replies until the given number of agents have each taken one.
func onePerAgent(agents int, tickets ...*ticket) []*ticket {
	b := newBarrier(agents)
	for _, k := range tickets {
		k.first(func(c *call) { b.wait(c.ctx, c.agent) })
	}
	return tickets
}

// together holds two tickets' replies until both have begun, so that neither starts from the other's change.
func together(x, y *ticket) (*ticket, *ticket) {
	b := newBarrier(2)
	wait := func(c *call) { b.wait(c.ctx, c.ticket.key) }
	return x.first(wait), y.first(wait)
}

// repaired has a bug until the agent is shown the failing test.
func repaired(key string) *ticket {
	k := newTicket(key)
	k.work = func(c *call) reply {
		if c.told("FAIL: " + k.path() + " has a bug") {
			return c.do(shell("echo done > %s", k.path()))
		}
		return c.do(reply{Write: k.path(), Content: "BUG\n"})
	}
	return k
}

// neverPasses gets another bug in each turn.
func neverPasses(key string) *ticket {
	k := newTicket(key)
	k.status, k.reason, k.files = "failed", "FAIL: "+k.path()+" has a bug", map[string]string{k.path(): "BUG\n"}
	k.work = func(c *call) reply { return c.do(shell("echo BUG > %s; echo attempt >> %[1]s-notes", k.path())) }
	return k
}

// conflictMarkers is printed by a conflicting ticket that finds markers in its worktree.
const conflictMarkers = "<<<<<<<"

// conflicting returns two tickets that append a line to the same file. Each keeps both sides of a conflict.
func conflicting() (*ticket, *ticket) {
	appends := func(line string) *ticket {
		k := newTicket("conflict-" + line)
		k.files = map[string]string{"src/fruit": "banana\ncherry\ndamson\n"}
		k.work = func(c *call) reply {
			return c.do(shell(`cat src/fruit; echo %s >> src/fruit; sed -i '/^[<=>|]\{7\}/d' src/fruit; sort -u -o src/fruit src/fruit`, line))
		}
		return k
	}
	return together(appends("cherry"), appends("damson"))
}

// brokenImport is the test failure of two incompatible tickets.
const brokenImport = "FAIL: imports/invoice imports a missing file"

// incompatible returns two tickets that each pass the tests and merge cleanly, but fail together: one
// renames a file that the other imports.
func incompatible() (*ticket, *ticket) {
	changes := func(key, command string) *ticket {
		k := newTicket(key)
		k.files = map[string]string{"src/tax": "", "src/vat": baseFiles["src/tax"], "imports/invoice": "vat\n"}
		k.work = func(c *call) reply {
			if c.told(brokenImport) { // the repair works only in a tree that has both changes
				return c.do(shell("test -e src/vat && sed -i s/tax/vat/ imports/invoice"))
			}
			return c.do(reply{Shell: command})
		}
		return k
	}
	return together(changes("rename", "mv src/tax src/vat"), changes("import", "echo tax > imports/invoice"))
}

const finding = "The rounding is wrong for refunds."

// reviewed is sent back by each review until the agent has acted on the finding.
func reviewed(key string) *ticket {
	k := newTicket(key)
	var corrected atomic.Bool
	k.work = func(c *call) reply {
		if c.told(finding) {
			corrected.Store(true)
			return c.do(shell("echo done > %s", k.path()))
		}
		return c.do(reply{Write: k.path(), Content: "draft\n"})
	}
	k.review = func() reply {
		if corrected.Load() {
			return reply{Text: "VERDICT: approve"}
		}
		return reply{Text: finding + "\nVERDICT: changes"}
	}
	return k
}

// unchanged claims success without an edit.
func unchanged(key string) *ticket {
	k := newTicket(key)
	k.status, k.reason, k.files = "needs_you", "All of this is in place already", nil
	k.work = func(*call) reply { return reply{Text: "All of this is in place already."} }
	return k
}

const question, answer = "Which currency do the totals use?", "Use euros, with 2 decimals."

// asking edits a file, and needs an answer before it can finish.
func asking(key string) *ticket {
	k := newTicket(key)
	k.files = map[string]string{k.path(): "totals\neuros\n"}
	k.work = func(c *call) reply {
		switch {
		case c.told(answer):
			return c.do(shell("echo euros >> %s", k.path()))
		case len(c.results) == 0:
			return reply{Write: k.path(), Content: "totals\n"}
		}
		return reply{Text: question}
	}
	return k
}

// costlyTokens is the output of each reply to a costly ticket.
const costlyTokens = 25000

// costly never passes the tests, and reaches its cost cap before it runs out of repairs.
func costly(key string) *ticket {
	k := neverPasses(key)
	k.reason = "cost cap"
	work := k.work
	k.work = func(c *call) reply {
		r := work(c)
		r.OutputTokens = costlyTokens
		return r
	}
	return k
}

// limited has two parts. Any agent but the finisher writes the first, and then reaches its usage limit.
// The finisher does not repeat a part, so the task is whole only if the runner kept that work.
func limited(key, finisher string) *ticket {
	k := newTicket(key)
	part := k.path() + "-part"
	k.files[part] = "done\n"
	var begun atomic.Bool
	k.work = func(c *call) reply {
		switch {
		case c.agent == finisher && begun.Load():
			return c.do(shell("echo done > %s", k.path()))
		case c.agent == finisher:
			return c.do(shell("echo done | tee %s %s", part, k.path()))
		case len(c.results) == 0:
			begun.Store(true)
			return reply{Write: part, Content: "done\n"}
		case len(c.results) == 1 && c.agent == "claude" && *realAgents != "":
			return shell("git stash --include-untracked") // the hook must refuse this, or the part is lost
		}
		return reply{LimitSeconds: 7200}
	}
	return k
}
