package crew

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/quorate/quorate/chaos/internal/driver"
)

// work lists the functions that the agents must write, with each one's file and the explanation to
// print if it is lost.
var work = []struct{ file, function, lost string }{
	{"cart.go", "discount", "Codex overwrote it"},
	{"cart.go", "tax", "Claude Code overwrote it"},
	{"mail.go", "receipt", "Codex didn't write it"},
	{"invoice.go", "total", "Gemini CLI didn't commit it"},
	{"invoice.go", "due", "no agent took over when Gemini CLI hit its usage limit"},
}

// found is the final state of the repository and the deploy target. The type cannot be renamed, because its
// name appears in the released declaration of Report.
type found struct {
	Work    int      `json:"functions_committed"`
	Lost    []string `json:"functions_lost"`
	Mixed   int      `json:"commits_with_half_done_work_of_others"`
	Deploys int      `json:"deploys"`
}

// play runs the scenario, in the same order with and without Quorate.
func (r *run) play(ctx context.Context, p *workspace) error {
	claude, codex, gemini := p.crew[0], p.crew[1], p.crew[2]
	for i, prompt := range []string{"give members a discount", "add taxes, and a receipt", "write the invoice"} {
		if err := p.crew[i].startSession(ctx); err != nil {
			return err
		}
		if _, err := p.crew[i].submitPrompt(ctx, prompt); err != nil {
			return err
		}
	}
	if err := errors.Join(claude.readFile("cart.go"), codex.readFile("cart.go")); err != nil { // both start from the same contents
		return err
	}
	if err := r.sameFile(ctx, p, claude, codex, gemini); err != nil {
		return err
	}
	if err := r.usageLimit(ctx, p, codex, gemini); err != nil {
		return err
	}
	if err := r.sameDeploy(ctx, p, claude, codex); err != nil {
		return err
	}
	return errors.Join(claude.endSession(ctx), codex.endSession(ctx))
}

// sameFile makes two agents edit cart.go while the third agent is partway through editing invoice.go.
func (r *run) sameFile(ctx context.Context, p *workspace, claude, codex, gemini *agent) error {
	if _, err := claude.writeFunc(ctx, "cart.go", "discount"); err != nil {
		return err
	}
	denial, err := codex.writeFunc(ctx, "cart.go", "tax")
	if err != nil {
		return err
	}
	if denial != "" {
		r.logf(p, "%s tries to edit cart.go: %q", codex.title, denial)
	}
	if _, err := codex.writeFunc(ctx, "mail.go", "receipt"); err != nil {
		return err
	}
	if _, err := gemini.writeFunc(ctx, "invoice.go", "total"); err != nil {
		return err
	}
	rejected, err := claude.commitChanges(ctx, "discount", "cart.go")
	if err != nil {
		return err
	}
	if rejected {
		r.logf(p, "%s tries to commit all changes; the hook rejects other agents' files, so it commits only its own", claude.title)
	}
	if p.quorate {
		if _, err := claude.useTool(ctx, "release_files", map[string]any{"me": claude.me}); err != nil {
			return err
		}
		if err := codex.writeWhenAllowed(ctx, "cart.go", "tax"); err != nil {
			return err
		}
		r.logf(p, "%s is done with cart.go, and %s adds to it", claude.title, codex.title)
	}
	_, err = codex.commitChanges(ctx, "taxes", "cart.go", "mail.go")
	return err
}

// usageLimit simulates Gemini CLI hitting its usage limit. Codex takes over its task, even though the
// leader of the task's shard is killed.
func (r *run) usageLimit(ctx context.Context, p *workspace, codex, gemini *agent) error {
	if !p.quorate {
		return nil // without Quorate, there is no record of its task
	}
	id, err := r.taskOf(ctx, gemini.me)
	if err != nil {
		return err
	}
	r.logf(p, "%s hits its usage limit halfway through invoice.go; you run `quorate handoff give`", gemini.title)
	if _, err := p.run(ctx, "quorate", "handoff", "give", codex.me, "--task-id", id); err != nil {
		return err
	}
	err = driver.Until(ctx, codex.title+" is notified of the handoff", func(context.Context) (bool, error) {
		addedContext, err := codex.submitPrompt(ctx, "go on")
		return strings.Contains(addedContext, id), err
	})
	if err != nil {
		return err
	}
	if err := r.kill(ctx, id); err != nil {
		return err
	}
	var lease string
	err = driver.Until(ctx, codex.title+" has the task", func(context.Context) (bool, error) {
		got, err := codex.useTool(ctx, "claim_task", map[string]any{"me": codex.me, "wait": 5})
		lease, _ = got["lease"].(string)
		return strings.HasPrefix(lease, id), err
	})
	if err != nil {
		return err
	}
	r.logf(p, "%s continues with the handoff context from %s", codex.title, gemini.title)
	if err := codex.writeWhenAllowed(ctx, "invoice.go", "due"); err != nil {
		return err
	}
	if _, err := codex.commitChanges(ctx, "invoice", "invoice.go"); err != nil {
		return err
	}
	if _, err := codex.useTool(ctx, "finish_task", map[string]any{"lease": lease, "outcome": "done"}); err != nil {
		return err
	}
	return r.restart(ctx)
}

// sameDeploy makes two agents deploy the same release. The user approves the request, and rejects one that
// would repeat a deploy.
func (r *run) sameDeploy(ctx context.Context, p *workspace, agents ...*agent) error {
	for _, a := range agents {
		err := driver.Until(ctx, a.title+" knows whether to deploy", func(context.Context) (bool, error) {
			denial, err := a.runShell(ctx, "./deploy.sh")
			if err != nil || denial == "" {
				return err == nil, err
			}
			request := approvalPattern.FindStringSubmatch(denial)
			if request == nil {
				return false, fmt.Errorf("crew: %s was denied: %s", a.title, denial)
			}
			tasks, err := p.run(ctx, "quorate", "task", "list", "--action", "deploy", "--state", "completed")
			if err != nil {
				return false, err
			}
			if strings.Contains(tasks, "deploy:shop") {
				r.logf(p, "%s tries to deploy too; the deploy is already done, so you run `quorate task reject`", a.title)
				_, err = p.run(ctx, "quorate", "task", "reject", request[1], "--reason", "already deployed")
				return err == nil, err
			}
			r.logf(p, "%s needs approval to deploy; you run `quorate task approve`", a.title)
			_, err = p.run(ctx, "quorate", "task", "approve", request[1])
			return false, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var approvalPattern = regexp.MustCompile(`quorate task approve ([\w-]+)`)

// inspect counts the committed functions and the deploys.
func (p *workspace) inspect(ctx context.Context) (f found, err error) {
	f.Lost = []string{}
	for _, w := range work {
		b, err := p.run(ctx, "git", "show", "HEAD:"+w.file)
		if err != nil {
			return f, err
		}
		if strings.Contains(b, "func "+w.function+"()") {
			f.Work++
		} else {
			f.Lost = append(f.Lost, w.function+": "+w.lost)
		}
	}
	// Claude Code should have committed only cart.go.
	b, err := p.run(ctx, "git", "log", "--author=Claude", "--name-only", "--format=")
	if err != nil {
		return f, err
	}
	if strings.Contains(b, "invoice.go") {
		f.Mixed++
	}
	log, err := os.ReadFile(p.deploys())
	f.Deploys = strings.Count(string(log), "\n")
	return f, err
}
