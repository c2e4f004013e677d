package proxy

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// checkModels refuses a call that may use a model which its credential does not list.
func (c *call) checkModels(r *http.Request) error {
	if len(c.of.Models) == 0 {
		return nil
	}
	var body io.Reader
	if c.held.spool != nil {
		body = c.held.codings.decode(c.held.reader())
	}
	_, err := codingsOf(r.Header)
	if err == nil {
		err = c.meter.CheckModels(c.of.Models, r.URL.Query()["model"], body, r.Header.Get("Content-Type"))
	}
	if err != nil {
		return problem.CallNotAllowed.Errorf("credential %s allows only the models %s, and %v", c.name, strings.Join(c.of.Models, ", "), err).
			WithHint("name an allowed model in the request, or use another credential; uploads and batch files need one without --model")
	}
	return nil
}

// classesOf returns a task's data class and the sensitive classes of its ancestors and of the data that it has received.
func classesOf(t *api.Task) []string {
	all := tasks.DataClassesOf(t)
	if all.Own == "" || task.Sensitive(all.Own) {
		return all.Sensitive()
	}
	return append([]string{all.Own}, all.Sensitive()...)
}

// currentClasses bypasses the cache of leases, because a task gains classes while it runs.
func (n *Proxy) currentClasses(ctx context.Context, w *worker) ([]string, error) {
	if w.Revoked {
		return w.Classes, nil
	}
	t, err := n.tasks.Task(ctx, w.Task, 0)
	if e := problem.FromOrNil(err); e != nil && e.Status == http.StatusNotFound { // it has just been deleted
		return w.Classes, nil
	}
	return classesOf(&t), err
}

// checkClasses refuses a call unless its credential lists the classes of every task that the call may belong to.
func (n *Proxy) checkClasses(ctx context.Context, c *call) error {
	if len(c.of.DataClasses) == 0 || c.of.NeedsLease && c.who.Task == "" { // the latter is a session message
		return nil
	}
	refuse := func(reason, hint string) *api.Error {
		return problem.CallNotAllowed.Errorf("credential %s allows only the data classes %s, and %s", c.name, strings.Join(c.of.DataClasses, ", "), reason).
			WithHint("%s", hint)
	}
	possible, err := n.possibleTasks(ctx, c)
	if err != nil {
		return errUndetermined(err)
	}
	if len(possible) == 0 {
		return refuse("the task of this call is unknown", "call while the agent holds a task, and "+taskKeyHint)
	}
	if c.tool != nil {
		if classes, lost := c.tool.revokedClasses(); lost != "" {
			possible = append(possible, worker{Task: lost, Classes: classes, Revoked: true})
		}
	}
	for i, w := range possible {
		if slices.ContainsFunc(possible[:i], func(earlier worker) bool { return earlier.Task == w.Task }) {
			continue
		}
		classes, err := n.currentClasses(ctx, &w)
		if err != nil {
			return err
		}
		unlisted := slices.IndexFunc(classes, func(class string) bool {
			return !slices.ContainsFunc(c.of.DataClasses, func(allowed string) bool { return pattern.Normal(allowed) == pattern.Normal(class) })
		})
		switch {
		case len(classes) > 0 && unlisted < 0:
		case w.Requeued:
			return errUnconfirmed(w.Task)
		case w.Task != c.who.Task && w.Task == c.in.Header.Get(possibleCallerHeader):
			return refuse("task "+w.Task+", which has another class or none, may be using the client of task "+c.who.Task,
				"call t.proxy in each task, and start a queue's consumer outside any task")
		case c.tasks.Task != "" && w.Task != c.who.Task:
			return refuse("the call's key may be cached and used by task "+w.Task+", which has another class or none",
				"if each task uses its own key, run quorate credential put "+c.name+" --keep --while lease, or name the task in the "+taskHeader+" header")
		case len(classes) == 0:
			return refuse("task "+w.Task+" has none", "submit the task with --data-class, or give its fleet a --default-data-class")
		default:
			return refuse("task "+w.Task+" has the class "+classes[unlisted],
				"use a credential that allows this class; if the call is for another task, "+taskKeyHint)
		}
	}
	return nil
}

// possibleTasks returns the tasks whose data a call may carry. It returns none if the call has no task, or names none of
// too many.
func (n *Proxy) possibleTasks(ctx context.Context, c *call) ([]worker, error) {
	switch {
	case c.isDirect():
		held, _, err := n.listHeld(ctx, c, c.tool != nil)
		if len(held) >= maxWorking {
			return nil, err
		}
		return slices.Clone(held), err
	case c.who.Task == "":
		return nil, nil
	case c.tasks.Task != "" && c.mayBeCached():
		return n.tasksOfHolder(ctx, c)
	case c.tasks.Task != "" && c.in.Header.Get(possibleCallerHeader) != "":
		held, err := n.tasksOfHolder(ctx, c)
		isOther := func(w worker) bool { return w.Task != c.who.Task && w.Task != c.in.Header.Get(possibleCallerHeader) }
		return slices.DeleteFunc(held, isOther), err
	case c.tasks.Task != "":
		return []worker{c.who}, nil
	}
	held, _, err := n.listHeld(ctx, c, c.tool != nil)
	if err != nil || len(held) >= maxWorking {
		return nil, err
	}
	return append(slices.Clone(held), c.who), nil
}

// tasksOfHolder returns the task that a call names, followed by all tasks that its agent may hold.
func (n *Proxy) tasksOfHolder(ctx context.Context, c *call) ([]worker, error) {
	held, _, err := n.listHeld(ctx, c, false)
	if err != nil {
		return nil, err
	}
	var leased []worker
	if len(held) >= maxWorking { // a node lists no more
		leased, err = n.askEveryShard(ctx, c)
	}
	return slices.Concat([]worker{c.who}, held, leased), err
}
