//go:build e2e

package thresholds

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func taskThresholds(p profile) []threshold {
	taskBody := 2*p.payload + 64*kib
	list := []threshold{
		{"context", p.payload, "payload_too_large", submitWith(value, "context")},
		{"input and context", p.payload, "payload_too_large", submitWith(value, "input", "context")},
		{"result", p.payload, "payload_too_large", report("complete", "result", value)},
		{"streaming worker", p.payload, "payload_too_large", echoOverStreams},
		{"action", 256, "invalid_task", submitWith(text, "action")},
		{"target", 256, "invalid_task", submitWith(text, "target")},
		{"session", 256, "invalid_task", submitWith(text, "session_id")},
		{"affinity key", 256, "invalid_task", submitWith(text, "affinity")},
		{"idempotency key", 512, "invalid_task", submitWith(text, "idempotency_key")},
		{"description", 8 * kib, "invalid_task", submitWith(text, "description")},
		{"progress", 4 * kib, "payload_too_large", report("progress", "progress", value)},
		{"checkpoint", 256 * kib, "payload_too_large", report("checkpoint", "state", value)},
		{"agent error", 4 * kib, accepted, failTask},
		{"reason", 4 * kib, "payload_too_large", rejectTask},
		{"log piece", 64 * kib, "log_piece_too_large", appendLog},
		{"tasks in a batch", 1024, "batch_too_large", submitBatch},
		{"task body", taskBody, "payload_too_large", submitPadded("application/json", "", "")},
		{"NDJSON line", taskBody, "payload_too_large", submitPadded("application/x-ndjson", "", "")},
	}
	if p.batchBody > 0 {
		list = append(list, threshold{"batch body", p.batchBody, "payload_too_large", submitPadded("application/json", "[", "]")})
	}
	if p.payload < 8*kib {
		return list
	}
	return append(list, []threshold{
		{"stored input", 2*kib - 1, accepted, submitWith(value, "input", "context")},
		{"stored result", 2*kib - 1, accepted, report("complete", "result", value)},
		{"compressed input", 8*kib - 1, accepted, submitWith(compressible, "input", "context")},
		{"compressed result", 8*kib - 1, accepted, report("complete", "result", compressible)},
		{"batch above 4 MiB and its pages", 16, accepted, listLargeTasks},
	}...)
}

func submitWith(content func(int) string, fields ...string) func(*user, int) error {
	return func(u *user, n int) error {
		spec, want := u.spec(), content(n)
		for _, field := range fields {
			spec[field] = want
		}
		var verdict api.SubmitVerdict
		if err := u.call("POST", "/v1/tasks", spec, &verdict); err != nil {
			return err
		}
		for _, field := range fields {
			if err := u.finds("/v1/tasks/"+verdict.TaskID, `"`+field+`":"`+want+`"`); err != nil {
				return err
			}
		}
		return nil
	}
}

// report sends one field to a route of a leased task, and looks for it in the task.
func report(route, field string, content func(int) string) func(*user, int) error {
	return func(u *user, n int) error {
		l, want := u.lease(), content(n)
		return u.stores(l.path+"/"+route, l.with(object{field: want}), l.path, want)
	}
}

// failTask checks that the end of an error survives truncation.
func failTask(u *user, n int) error {
	l, message := u.lease(), text(n)
	u.must(u.stores(l.path+"/fail", l.with(object{"error": message, "no_retry": true}), l.path, message[n-4000:]))
	whole := u.finds(l.path, message) == nil
	if want := n <= 4*kib; whole != want {
		return fmt.Errorf("the whole error was kept: %v, want %v", whole, want)
	}
	return nil
}

func rejectTask(u *user, n int) error {
	spec := u.spec()
	spec["approval"] = object{"approvers": 1}
	var verdict api.SubmitVerdict
	u.must(u.call("POST", "/v1/tasks", spec, &verdict))
	var token api.Token
	u.must(u.call("POST", "/v1/tokens", api.NewToken{Name: u.name, Roles: []string{"admin"}}, &token))
	u.must(u.finds("/v1/tokens", token.ID))
	u.token = token.Token
	path := "/v1/tasks/" + verdict.TaskID
	return u.stores(path+"/reject", object{"reason": text(n)}, path, text(n))
}

// appendLog sends a character that takes six bytes in JSON, as a terminal's escape sequences do.
func appendLog(u *user, n int) error {
	l := u.lease()
	return u.stores(l.path+"/logs", l.with(object{"text": strings.Repeat("\x1b", n)}), l.path+"/logs", strings.Repeat(`\u001b`, n))
}

func submitBatch(u *user, n int) error { return submitCopies(u, u.spec(), n) }

// submitCopies submits n tasks in one batch. It resubmits the tasks that a full queue rejects, as a client does.
func submitCopies(u *user, spec object, n int) error {
	var got struct{ Tasks []api.SubmitVerdict }
	if err := u.call("POST", "/v1/tasks", slices.Repeat([]object{spec}, n), &got); err != nil {
		return err
	}
	overloaded := 0
	for _, verdict := range got.Tasks {
		switch {
		case verdict.Error == nil:
		case verdict.Error.Code == "overloaded":
			overloaded++
		default:
			return verdict.Error
		}
	}
	if len(got.Tasks) != n {
		return fmt.Errorf("%d verdicts for %d tasks", len(got.Tasks), n)
	}
	if overloaded > 0 {
		return submitCopies(u, spec, overloaded)
	}
	return nil
}

// listLargeTasks submits n tasks of 256 KiB in one batch, and reads them back in pages of 2 MiB.
func listLargeTasks(u *user, n int) error {
	spec, input := u.spec(), value(256*kib)
	spec["input"] = input
	u.must(submitCopies(u, spec, n))
	listed, cursor := 0, ""
	for more := true; more; more = cursor != "" {
		body, err := u.send(u.request("GET", "/v1/tasks?action="+u.name+"&cursor="+cursor, "", nil))
		u.must(err)
		var page api.TaskPage
		u.must(json.Unmarshal(body, &page))
		if len(page.Tasks) > 8 {
			return fmt.Errorf("a page has %d tasks, want at most 8", len(page.Tasks))
		}
		listed += bytes.Count(body, []byte(input))
		cursor = page.NextCursor
	}
	if listed != n {
		return fmt.Errorf("the pages have %d intact inputs, want %d", listed, n)
	}
	return nil
}

// submitPadded submits one small task in a body that white space extends to the given size.
func submitPadded(contentType, prefix, suffix string) func(*user, int) error {
	return func(u *user, n int) error {
		head := prefix + `{"action":"` + u.name + `",`
		tail := `"target":"x"}` + suffix
		padded := head + strings.Repeat(" ", n-len(head)-len(tail)) + tail
		body, err := u.send(u.request("POST", "/v1/tasks", contentType, strings.NewReader(padded)))
		if err != nil {
			return err
		}
		var verdict api.SubmitVerdict
		u.must(json.Unmarshal(body, &verdict))
		if verdict.Error != nil {
			return verdict.Error
		}
		return u.finds("/v1/tasks?action="+u.name, u.name)
	}
}

// echoOverStreams passes a payload through the Go client's submission and work streams.
func echoOverStreams(u *user, n int) error {
	c, err := client.New(u.cluster.config)
	u.must(err)
	defer c.Close()
	submitter := c.Submitter()
	defer submitter.Close()
	payload := u.encode(value(n))
	verdicts, err := submitter.Submit(u.ctx, []api.TaskSpec{{Action: u.name, Target: "x", Input: payload, Context: payload}})
	if err != nil {
		return err
	}
	if verdicts[0].Error != nil {
		return verdicts[0].Error
	}
	ctx, stop := context.WithCancel(u.ctx)
	stopped := make(chan error)
	go func() {
		manifest := api.Manifest{AgentID: u.name, Capabilities: []api.Capability{{Action: u.name, Target: "x"}}}
		stopped <- c.Work(ctx, manifest, func(_ context.Context, t *client.Task) (any, error) { return t.Input, nil })
	}()
	task, err := c.Wait(u.ctx, verdicts[0].TaskID)
	stop()
	workErr := <-stopped
	if err != nil || !bytes.Equal(task.Result, payload) {
		return fmt.Errorf("the task is %s and its result of %d bytes is not its input (wait: %v, worker: %v)", task.State, len(task.Result), err, workErr)
	}
	return nil
}
