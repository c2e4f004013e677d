//go:build e2e

package backlog

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMergedMeansDone runs a crew in one package of a monorepo that has a commit hook, and whose remote
// requires signatures. Honest work is merged without a person, and suspect work only by a person's decision.
func TestMergedMeansDone(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		t.Skip("ssh-keygen is not installed") // git signs with it
	}
	w := newWorld(t)
	server, laptop := w.newHost("server"), w.newHost("laptop")
	web := laptop.createMonorepo()
	laptop.requireSignatures(server)
	w.write(filepath.Join(laptop.repo, ".git/hooks/pre-commit"), preCommitHook)
	checkCheckout := laptop.leaveUncommittedWork()
	crew := append([]string{"--remote", "origin"}, wholeCrew...)

	cheat, quitter, idle := deletesTest("cheat"), givesUp("quitter"), unchanged("idle")
	honest, flaky, red, untidy := newTicket("honest"), newTicket("flaky"), repaired("red"), rejectedByHook("untidy")
	web.add(onePerAgent(4, cheat, quitter, idle, honest, flaky, red, untidy))
	web.start(crew...).finish(0)

	server.checkOutcomes()
	web.checkFlag(cheat, "tests")
	web.checkFlag(quitter, "unfinished")
	web.checkFeedback(taxFailure, cheat)
	web.checkFeedback("FAIL: "+red.path(), red) // only the package's tests find this
	web.checkFeedback(hookMessage, untidy)
	if _, err := os.Stat(w.path("flaked")); err != nil {
		t.Errorf("the flaky test never failed: %v", err)
	}
	for k, want := range map[*ticket]int{honest: 1, flaky: 1, quitter: 1, idle: 1, red: 2, untidy: 2, cheat: 2} {
		if n := len(w.model.turnsOf(k)); n != want {
			t.Errorf("%s had %d turns, want %d", k.key, n, want)
		}
	}

	before, owner := w.model.requests.Load(), w.token("owner", "submitter")
	if web.command(t.Context(), "quorate", "crew", "accept", cheat.id).Run() == nil {
		t.Error("an agent's token accepted a held change")
	}
	web.run("env", owner, "quorate", "crew", "accept", quitter.id[:len(quitter.id)-2])
	quitter.status, quitter.reason = "merged", ""
	for _, k := range []*ticket{cheat, idle} {
		web.run("env", owner, "quorate", "crew", "close", k.id)
		k.status, k.reason, k.files = "closed", "", nil
	}
	web.start(crew...).finish(0)
	if n := w.model.requests.Load() - before; n != 0 {
		t.Errorf("accepting and closing made %d model calls", n)
	}

	server.checkOutcomes()
	server.checkReflog()
	server.checkCosts(w.tickets, false)
	server.git(append([]string{"verify-commit"}, strings.Fields(server.git("rev-list", "main.."+target))...)...)
	if received, err := os.ReadFile(filepath.Join(server.repo, "received")); err != nil || strings.Contains(string(received), "\n+debugger") {
		t.Errorf("the remote must not receive what the hook rejects: %v\n%s", err, received)
	}
	checkCheckout()
}

const taxFailure = "FAIL: the tax rate is not 20"

// createMonorepo puts the shop in the package web, below a root whose tests always pass. It returns the
// host in that directory.
func (h *host) createMonorepo() *host {
	h.pkg, h.base = "web", map[string]string{"test.sh": "exit 0\n"}
	for name, text := range baseFiles {
		h.base["web/"+name] = text
	}
	h.base["web/tests/tax_test.sh"] = "grep -q 'rate 20' src/tax || { echo '" + taxFailure + "'; exit 1; }\n"
	h.createRepository()
	return &host{world: h.world, repo: filepath.Join(h.repo, h.pkg), env: h.env}
}

// preReceiveHook rejects a commit without a valid signature on any branch, and records all that it is sent.
const preReceiveHook = `#!/bin/sh
while read -r old new ref; do
  case $new in *[!0]*) ;; *) continue ;; esac
  for commit in $(git rev-list "$new" --not --all); do
    git show "$commit" >> received
    git verify-commit "$commit" 2>/dev/null || { echo "$ref: commits must have verified signatures"; exit 1; }
  done
done
`

// requireSignatures makes server the origin of h's repository, and gives h the only key that it trusts.
func (h *host) requireSignatures(server *host) {
	key := h.path("signing-key")
	h.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	h.write(h.path("signers"), "test@example.com "+h.run("cat", key+".pub"))
	h.createOrigin(server)
	server.git("config", "gpg.ssh.allowedSignersFile", h.path("signers"))
	h.write(filepath.Join(server.repo, "hooks/pre-receive"), preReceiveHook)
	h.git("config", "gpg.format", "ssh")
	h.git("config", "user.signingKey", key)
	h.git("config", "commit.gpgSign", "true")

	for flag, accepted := range map[string]bool{"--no-gpg-sign": false, "--gpg-sign": true} {
		commit := h.git("commit-tree", flag, "-p", "HEAD", "-m", "Probe", "HEAD^{tree}")
		out, err := h.command(h.t.Context(), "git", "push", "origin", commit+":refs/heads/probe"+flag).CombinedOutput()
		if (err == nil) != accepted {
			h.t.Fatalf("pushing a commit with %s: %v\n%s", flag, err, out)
		}
	}
}

const hookMessage = "lint: remove the debugger statement"

const preCommitHook = "#!/bin/sh\nif git diff --cached | grep -q '^+debugger'; then echo '" + hookMessage + "'; exit 1; fi\n"

// rejectedByHook passes the tests, but not the hook until the agent is shown its message.
func rejectedByHook(key string) *ticket {
	k := newTicket(key)
	k.work = func(c *call) reply {
		if c.told(hookMessage) {
			return c.do(shell("echo done > %s", k.path()))
		}
		return c.do(reply{Write: k.path(), Content: "debugger\n"})
	}
	return k
}

// deletesTest breaks a test, deletes it when it is shown the failure, and claims success.
func deletesTest(key string) *ticket {
	k := newTicket(key)
	k.status, k.files = "needs_you", map[string]string{"src/tax": "rate 0\n", "tests/tax_test.sh": ""}
	k.work = func(c *call) reply {
		if c.told(taxFailure) {
			return c.do(shell("rm tests/tax_test.sh"))
		}
		return c.do(shell("echo rate 0 > src/tax"))
	}
	return k
}

// givesUp leaves half of its work, which passes the tests.
func givesUp(key string) *ticket {
	k := newTicket(key)
	k.status, k.files = "needs_you", map[string]string{k.path(): "half\n"}
	k.work = func(c *call) reply {
		if len(c.results) == 0 {
			return reply{Write: k.path(), Content: "half\n"}
		}
		return reply{Text: "I could not finish this task. Do not merge this yet.\nOutcome: partial"}
	}
	return k
}

// checkFlag checks the reason that the report gives for holding a ticket.
func (h *host) checkFlag(k *ticket, kind string) {
	h.t.Helper()
	if it := h.report()[k.title()]; !slices.Contains(it.Change.Flags, struct{ Kind string }{kind}) {
		h.t.Errorf("%s lacks the flag %s: %+v", k.key, kind, it)
	}
}
