package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// action describes a form: the API operation that it runs, and the body fields that it may set.
type action struct {
	uses   string
	fields []string
}

var actions = map[string]action{
	"approve":  {"approve", []string{"by", "reason", "request_digest"}},
	"reject":   {"reject", []string{"by", "reason", "request_digest"}},
	"resolve":  {"resolve", []string{"by", "as", "evidence", "epoch"}},
	"retry":    {"retry", []string{"by", "from_step", "force"}},
	"dismiss":  {"dismiss", []string{"by"}},
	"cancel":   {"cancel", []string{"by", "reason"}},
	"rollback": {"rollback", []string{"by", "reason"}},
}

// others maps form paths to actions on resources other than tasks, or that create a task.
var others = map[string]action{
	"sessions/{id}/rollback":    {"rollback_session", []string{"by", "reason", "fleet_id", "skip_irreversible"}},
	"reservations/{id}/release": {"release", []string{"reason"}},
	"tasks/{id}/fork":           {"fork", []string{"by", "from_step", "force"}},
	"nodes/{id}/drain":          {"drain_node", nil},
	"schedules/{id}/pause":      {"pause_schedule", []string{"fleet_id"}},
	"schedules/{id}/resume":     {"resume_schedule", []string{"fleet_id"}},
	"nodes/{id}/promote":        {"promote_node", nil},
}

// act runs a task form's action and redirects back. If the action is rejected, it shows the task's
// current page with the error.
func (v *visit) act(a action) (*page, error) {
	if _, err := v.do(a, v.r.PathValue("id")); err != nil {
		v.notice = problem.From(err)
		return v.task()
	}
	v.redirectBack(link("tasks/" + v.r.PathValue("id")))
	return nil, nil
}

// actOnResource is like act, for other resources. If the action creates a task, it redirects to that
// task.
func (v *visit) actOnResource(a action) (*page, error) {
	made, err := v.do(a, v.r.PathValue("id"))
	if e := problem.FromOrNil(err); e != nil && e.Code == "irreversible" { // quote the form's own label
		return nil, e.WithHint("select “Skip steps that have no rollback” to undo the other steps")
	} else if err != nil {
		return nil, err
	}
	if t, ok := made.(api.Task); ok {
		v.redirect(link("tasks/" + t.TaskID))
	} else {
		v.redirect(refererPath(v.r))
	}
	return nil, nil
}

func (v *visit) do(a action, id string) (any, error) {
	body, query := map[string]any{}, url.Values{}
	for _, f := range a.fields {
		if s := v.r.PostForm.Get(f); s != "" {
			query.Set(f, s)
			body[f] = s
			if f == "force" {
				body[f] = s == "true"
			} else if f == "skip_irreversible" {
				body[f] = true
			} else if n, err := strconv.ParseUint(s, 10, 64); f == "epoch" && err == nil {
				body[f] = n
			}
		}
	}
	b, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	defer v.forgetPages()
	return v.table.Named(a.uses).Run(v.signed(), &ops.Request{Path: func(string) string { return id }, Query: query, Body: func() ([]byte, error) { return b, nil }})
}

// forgetPages clears the caches after a change.
func (v *visit) forgetPages() {
	v.frames.forget()
	v.shared.forget()
}

// signed returns the request's context. If the caller is not authenticated, the context uses the form's "by"
// field as the caller's name.
func (v *visit) signed() context.Context {
	c := v.who
	if name := v.r.PostForm.Get("by"); name != "" && !c.Proven() {
		if c.Name = name; c.Known == "" || c.Known == api.KnownAddress {
			c.Known = api.KnownClaim
		}
		return api.WithCaller(v.ctx, c)
	}
	return v.ctx
}

// verifierOf returns the person named in a task's verify field, worded to be the subject of a sentence.
func verifierOf(verify json.RawMessage) string {
	var hook api.Hook
	if json.Unmarshal(verify, &hook) != nil || hook.Person == "" || hook.Person == "*" {
		return "A person"
	}
	return cut(hook.Person, 80)
}

// formHandler is a pageHandler that first parses the posted form.
func (s *server) formHandler(uses string, handle func(*visit) (*page, error)) http.Handler {
	return s.pageHandler(uses, func(v *visit) (*page, error) {
		if err := v.r.ParseForm(); err != nil {
			return nil, problem.UnreadableBody.Errorf("%v", err)
		}
		return handle(v)
	})
}
