package durabletest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable/internal/bridge"
)

const coordinationLayer = 5

func reject(status int, code, detail string) *api.Error {
	return api.Errorf(status, coordinationLayer, code, api.RetryNo, "%s", detail)
}

// oneConn is a listener that accepts one connection.
type oneConn struct{ conn net.Conn }

func (l *oneConn) Close() error   { return nil }
func (l *oneConn) Addr() net.Addr { return &net.UnixAddr{} }

func (l *oneConn) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

// serve connects c.client to the routes through pipes.
func (c *cluster) serve() (err error) {
	server := &http.Server{Handler: &c.routes}
	c.client, err = client.New(client.Config{URLs: []string{"http://quorate.invalid"}, OnlyURLs: true,
		Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			_ = server.Serve(&oneConn{far}) // returns at once, and leaves the connection open
			return near, nil
		}})
	context.AfterFunc(c.ctx, func() { server.SetKeepAlivesEnabled(false) }) // stopped handlers still report
	route(c, "/", unsupported)
	route(c, "GET /v1/tasks/{id}", readTask)
	route(c, "POST /v1/tasks", c.submit)
	route(c, "POST /v1/tasks/{id}/signals", sendSignal)
	route(c, "POST /v1/tasks/{id}/callbacks", createCallback)
	route(c, "POST /v1/keyed/send", c.send)
	route(c, "GET /v1/keyed", c.keyState)
	route(c, "GET /v1/tasks/{id}/steps", listSteps)
	route(c, "POST /v1/tasks/{id}/steps", saveSteps)
	route(c, "PUT /v1/tasks/{id}/files/{name}", putFile)
	route(c, "POST /v1/tasks/{id}/logs", appendLog)
	route(c, "POST /v1/tasks/{id}/suspend", suspend)
	route(c, "POST /v1/leases/settle", c.settle)
	route(c, "POST /v1/tasks/{id}/continue", func(t *task, _ *http.Request, in api.ContinueRequest) any {
		t.discardSignalsOf(t.tickets())
		t.continueWith(in)
		return nil
	})
	route(c, "POST /v1/tasks/{id}/checkpoint", func(t *task, _ *http.Request, in api.Checkpoint) any {
		in.SavedAt = new(c.timestamp())
		t.Checkpoint = &in
		t.begin(0)
		return nil
	})
	route(c, "POST /v1/reservations", c.reserve)
	route(c, "DELETE /v1/reservations/{reservation}", c.unreserve)
	for _, pattern := range []string{"POST /v1/tasks/{id}/start", "POST /v1/tasks/{id}/renew"} {
		route(c, pattern, func(*task, *http.Request, []byte) any { return nil })
	}
	return err
}

// route calls handle with the lock held. It gets the decoded or the raw body, and returns the response or an *api.Error.
func route[In any](c *cluster, pattern string, handle func(*task, *http.Request, In) any) {
	respond := func(r *http.Request) any {
		body, err := io.ReadAll(r.Body)
		in, raw := any(body).(In)
		if err == nil && !raw {
			err = json.Unmarshal(body, &in)
		}
		if err != nil {
			return reject(http.StatusBadRequest, "bad_parameter", err.Error())
		}
		defer c.lock()()
		id := r.PathValue("id")
		if id != "" && c.byID[id] == nil {
			return reject(http.StatusNotFound, "task_not_found", "the test runner has no task "+id)
		}
		return handle(c.byID[id], r, in)
	}
	c.routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		out := respond(r)
		if e, ok := out.(*api.Error); ok {
			w.WriteHeader(e.Status)
		}
		_ = json.NewEncoder(w).Encode(out) // the client has left
	})
}

func unsupported(_ *task, r *http.Request, _ []byte) any {
	return reject(http.StatusBadRequest, "bad_parameter", "the test runner does not support "+r.Method+" "+r.URL.Path)
}

// readTask cannot wait, because the runner would take the waiting handler for a busy one.
func readTask(t *task, r *http.Request, _ []byte) any {
	if r.FormValue("wait") != "" {
		return unsupported(t, r, nil)
	}
	return t.Task
}

func listSteps(t *task, r *http.Request, _ []byte) any {
	after, _ := strconv.ParseUint(r.FormValue("after"), 10, 64) // 0 if it is absent
	for r.FormValue("wait") != "" && t.seq <= after && r.Context().Err() == nil {
		t.c.wait(r.Context())
	}
	return t.page(after)
}

func saveSteps(t *task, _ *http.Request, in api.StepsRequest) any {
	page, e := t.save(in)
	if e != nil {
		return e
	}
	return page
}

func putFile(t *task, r *http.Request, content []byte) any {
	name := r.PathValue("name")
	if t.steps[name] == nil {
		t.files[name] = content
		t.begin(0)
		t.complete(&step{Step: api.Step{Name: name, Kind: api.StepFile}}, t.c.encode(api.File{TaskID: t.TaskID, Name: name,
			Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), ContentType: r.Header.Get("Content-Type")}))
	}
	return t.steps[name].Value
}

func appendLog(t *task, _ *http.Request, p api.LogPiece) any {
	if p.Step == "" {
		t.log.WriteString(p.Text)
	}
	return api.LogKept{Next: p.Offset + int64(len(p.Text))}
}

func suspend(t *task, _ *http.Request, in api.SuspendRequest) any {
	if t.State != running {
		return reject(http.StatusConflict, "stale_lease", "the task is "+t.State)
	}
	t.State = ready
	if t.seq == t.leasedAt { // otherwise the handler is replayed first
		t.suspension = &in
	}
	return nil
}

func (c *cluster) settle(_ *task, _ *http.Request, in struct{ Outcomes []api.Settlement }) any {
	for _, s := range in.Outcomes {
		if t := c.byID[s.TaskID]; t.State == running {
			t.settle(s)
		}
	}
	return map[string]any{"outcomes": make([]api.SettleVerdict, len(in.Outcomes))}
}

// submit takes a list of tasks, or a single one that has a handler or a supplied outcome.
func (c *cluster) submit(_ *task, _ *http.Request, body []byte) any {
	var specs []api.TaskSpec
	if json.Unmarshal(body, &specs) == nil {
		verdicts := make([]api.SubmitVerdict, len(specs))
		for i, spec := range specs {
			verdicts[i] = c.submitOne(spec)
		}
		return map[string]any{"tasks": verdicts}
	}
	var spec api.TaskSpec
	if err := json.Unmarshal(body, &spec); err != nil {
		return reject(http.StatusBadRequest, "bad_parameter", err.Error())
	}
	capability := spec.Action + ":" + spec.Target
	if _, supplied := c.outcomes[capability]; !supplied && bridge.Handler(c.app, spec.Action, spec.Target) == nil {
		return reject(http.StatusBadRequest, "bad_parameter", "the test runner does not support Submit for "+capability+", which has no handler; use Supply")
	}
	verdict := c.submitOne(spec)
	if verdict.Error != nil {
		return verdict.Error
	}
	return verdict
}

func (c *cluster) submitOne(spec api.TaskSpec) api.SubmitVerdict {
	if refusal := c.inherit(&spec, cmp.Or(c.customerOf(spec.CreatorTaskID), c.customerOf(spec.ParentTaskID))); refusal != nil {
		return api.SubmitVerdict{Error: refusal}
	}
	switch old := c.byKey[spec.IdempotencyKey]; {
	case old == nil:
		return api.SubmitVerdict{TaskID: c.create(spec).TaskID}
	case sameRequest(&old.TaskSpec, &spec):
		return api.SubmitVerdict{TaskID: old.TaskID}
	}
	return api.SubmitVerdict{Error: reject(http.StatusUnprocessableEntity, "idempotency_key_reused", "another task has this key")}
}

func sendSignal(t *task, _ *http.Request, in api.SignalRequest) any {
	key := [2]string{in.Name, in.Key}
	if t.signalKeys[key] {
		return nil
	}
	if t.finished() {
		return reject(http.StatusConflict, "task_finished", "the task is "+t.State)
	}
	t.signalKeys[key] = true
	t.signal(in.Name, in.Value)
	return nil
}
