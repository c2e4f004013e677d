package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// pipelineRetry retries some tasks, the roots, and the tasks that ended only because they depend on a root.
//
// A finished task has no list of its dependents, so the search starts at each task that a dependency has ended, and
// follows After upwards. It passes through tasks in any state, so a repeated command continues an interrupted one. A
// task is retried after its dependencies, because the cluster refuses the retry while one of them is failed.
type pipelineRetry struct {
	cmd   *taskRetryCmd
	con   console
	cl    *client.Client
	roots []string

	inPipeline       map[string]bool // for each visited task, whether it is a root or depends on one
	retried, refused int
}

func (c *taskRetryCmd) retryPipeline(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	roots := append([]string{c.ID}, c.More...)
	switch {
	case !c.single(k) || slices.Contains(roots, ""):
		return usageError{errors.New("--dependents needs a task, without filters or --dry-run; a filter such as --session already retries its tasks in the order of their dependencies")}
	case c.Force || c.FromStep != nil:
		return usageError{errors.New("--force and --from-step are choices about one task; retry it first, then repeat the command with only --dependents")}
	}
	ended, err := listTaskIDs(ctx, cl, api.TaskFilter{States: []string{"failed", "cancelled"}}, endedByDependency)
	if err != nil {
		return err
	}
	p := pipelineRetry{cmd: c, con: con, cl: cl, roots: roots, inPipeline: map[string]bool{}}
	for _, id := range slices.Concat(roots, ended) {
		if err := p.visit(ctx, id); err != nil {
			return err
		}
	}
	if !c.JSON {
		say(con.out, "%d retried\n", p.retried)
	}
	if p.refused > 0 {
		return fmt.Errorf("%s skipped", plural(p.refused, "task was", "tasks were"))
	}
	return nil
}

func endedByDependency(t *api.Task) bool {
	return t.CompletedAt != nil && t.State != "completed" && cause.DependencyFailed.Matches(t.CauseCode, t.LastError)
}

func (p *pipelineRetry) visit(ctx context.Context, id string) error {
	if _, visited := p.inPipeline[id]; visited {
		return nil
	}
	root := slices.Contains(p.roots, id)
	p.inPipeline[id] = root
	t, err := p.cl.Task(ctx, id, 0)
	if err != nil {
		if !root && isRefusal(err) { // deleted, or in a fleet that the caller cannot read
			return nil
		}
		return err
	}
	for _, dependency := range t.After {
		if err := p.visit(ctx, dependency); err != nil {
			return err
		}
		p.inPipeline[id] = p.inPipeline[id] || p.inPipeline[dependency]
	}
	failed := t.CompletedAt != nil && t.State != "completed"
	failedRoot := root && (failed || t.InBackoff)
	if failedRoot || p.inPipeline[id] && endedByDependency(&t) {
		return p.retry(ctx, id)
	}
	return nil
}

// retry retries one task. A refusal does not stop the others.
func (p *pipelineRetry) retry(ctx context.Context, id string) error {
	t, err := p.cl.Retry(ctx, id)
	if isRefusal(err) {
		p.refused++
		printRefusal(p.con, id, err)
		return nil
	}
	if err != nil {
		return err
	}
	p.retried++
	if p.cmd.JSON {
		return json.NewEncoder(p.con.out).Encode(t)
	}
	return say(p.con.out, "%s  %s:%s\n", t.TaskID, t.Action, t.Target)
}

// isRefusal reports whether the cluster has rejected a request permanently.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Retry == api.RetryNo
}
