//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// checkFormat7WorkContinues finishes the work in the data of release fe046e8f. It has the tasks of 7b2c5663
// and these in the fleet "clinic", by idempotency key. The release's Go SDK saved the steps, with the handlers of
// declareVisits. Each handle:visit task has finished the step "intake".
//
//	checkpoint  a dead letter with a step checkpoint and a shared one
//	abandoned   has abandoned a wait for the signal "reply", and waits for the signal "continue"
//	tool        waits for the approval of a tool call that has a masked argument
//	released    is cancelled, and its effect with the key "dose" was unknown until a person resolved it as not done
//	promised    an effect that was cancelled during a lease of an hour, so its holder may still act
//
// The credential "records" requires a lease, and classifies its results.
//
// The directory "booth" has the data of a site. Its link file has a pending token, and predates nine rotations of
// the cluster key. The site has uploaded these tasks, whose copies have scoped keys:
//
//	reopened  failed, and then completed through a retry of its copy
//	failed    its copy is a dead letter
//	paused    its pause has reached its copy
func checkFormat7WorkContinues(c *realtime.SecureCluster, tools *toolServer) {
	clinic := &servedFleet{cluster: c, ids: map[string]string{}}
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	clinic.ctx = ctx
	for _, x := range clinic.list(api.TaskFilter{FleetID: "clinic"}) {
		clinic.ids[x.IdempotencyKey] = x.TaskID
	}
	agent, _ := c.As(0, api.NewToken{Name: "upgraded", Roles: []string{api.RoleAgent, api.RoleSubmitter}, FleetID: "clinic"})
	app, err := durable.New(durable.Config{Client: agent, Fleet: "clinic"})
	clinic.must(err)
	clinic.order = declareVisits(app)
	durable.Task(app, "store:sale", markAsNew)
	worker.Go(func() {
		if err := app.Run(ctx, durable.RunConfig{}); err != nil {
			c.T.Error(err)
		}
	})
	clinic.finishVisits()
	clinic.finishReleasedEffect()
	clinic.finishToolCall(tools)
	clinic.checkPromiseIsOpen()
	clinic.finishUploads()
	checkFormat6WorkContinues(c)
}

func (f *servedFleet) task(id string) api.Task {
	f.cluster.T.Helper()
	x, err := f.cluster.Admin.Task(f.ctx, id, 0)
	f.must(err)
	return x
}

func (f *servedFleet) finishVisits() {
	_, err := f.cluster.Admin.Retry(f.ctx, f.ids["checkpoint"])
	f.must(err)
	f.wantResult("checkpoint", "stored intake, stored page, stored cursor")

	abandoned := f.order.Handle(f.ids["abandoned"])
	f.must(abandoned.Signal(f.ctx, "reply", "yes"))
	f.must(abandoned.Signal(f.ctx, "continue", ""))
	f.wantResult("abandoned", "stored intake, no reply, yes")
}

// finishReleasedEffect starts another caller of the cancelled effect. Only the effect's stored cause lets it run again.
func (f *servedFleet) finishReleasedEffect() {
	next, err := f.order.Submit(f.ctx, "released")
	f.must(err)
	dose := f.only("clinic", "give").TaskID
	f.cluster.Eventually("the effect completes", func() error {
		x := f.task(dose)
		if x.CauseCode == "restored" && x.State == "unknown" { // another caller may have run it after the backup
			_, err := f.cluster.Admin.Resolve(f.ctx, dose, api.Resolution{As: "not-done", Evidence: "the vial is full"})
			f.must(err)
		}
		if x.State != "completed" {
			return errors.New("it is " + x.State)
		}
		return nil
	})
	if got, err := next.Result(f.ctx); err != nil || got != "new intake, new dose" {
		f.cluster.T.Errorf("the next caller of the released effect returned %q, %v; want \"new intake, new dose\"", got, err)
	}
}

// toolServer is the MCP server of the credential "records".
type toolServer struct {
	addr  string
	calls atomic.Int32
}

func startToolServer(t *testing.T) *toolServer {
	tools := new(toolServer)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tools.calls.Add(1)
		if body, err := io.ReadAll(r.Body); err != nil || !strings.Contains(string(body), maskedPassword) {
			t.Errorf("the server got %s, %v; want the password", body, err)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"shared"}]}}`)
	}))
	t.Cleanup(server.Close)
	tools.addr = server.Listener.Addr().String()
	return tools
}

// receiveCalls diverts a node's connections to the stored origin. A new origin would invalidate the stored request.
func (s *toolServer) receiveCalls(cfg *node.Config) {
	testhook.Of(cfg).Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "127.0.0.1:9" {
			addr = s.addr
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
}

func (f *servedFleet) finishToolCall(tools *toolServer) {
	t := f.cluster.T
	request := f.only("clinic", "records").TaskID
	if input := string(f.task(request).Input); !strings.Contains(input, "(masked)") {
		t.Errorf("the request has the input %s, want a masked password", input)
	}
	_, err := f.cluster.Admin.Approve(f.ctx, request, api.Judgement{})
	f.must(err)
	f.wantResult("tool", "stored intake, shared")
	if calls := tools.calls.Load(); calls != 1 {
		t.Errorf("the tool ran %d times, want once", calls)
	}
	if x := f.task(f.ids["tool"]); x.Provenance == nil || !slices.Contains(x.Provenance.Classes, "personal") {
		t.Errorf("the caller has the provenance %+v, want the class personal of the result", x.Provenance)
	}
}

// checkPromiseIsOpen reports that the effect has not happened. That cannot count yet, because the time since the
// release's last entry does not shorten the holder's lease.
func (f *servedFleet) checkPromiseIsOpen() {
	c := f.cluster
	c.Register(c.Nodes[0], "verifier", "check:reminder")
	c.CompleteWith(c.Nodes[0], "verifier", c.Lease(c.Nodes[0], "verifier", 60), "false")
	if x := f.task(f.ids["promised"]); x.State != "unknown" {
		c.T.Fatalf("the effect is %s after an early \"no\", want unknown", x.State)
	}
	delayed := f.list(api.TaskFilter{FleetID: "clinic", Action: "check", States: []string{"submitted"}})
	if len(delayed) != 1 {
		c.T.Fatalf("%d verifiers wait for the end of the lease, want 1", len(delayed))
	}
	if start := f.task(delayed[0].TaskID).NotBefore; start == nil || time.Until(*start) < 30*time.Minute {
		c.T.Errorf("the next verifier starts at %v, want the rest of an hour from now", start)
	}
}

// startStoredSite starts a site of the archive, and a link that sends its store:* tasks.
func (f *servedFleet) startStoredSite(name string) (site *client.Client, stop func()) {
	t := f.cluster.T
	quiet := slog.New(slog.DiscardHandler)
	file, err := link.ReadFile(filepath.Join(f.cluster.Dir, name+".link"))
	f.must(err)
	file.Addresses = []string{"https://" + f.cluster.Nodes[0].APIAddr()}
	device, err := node.Open(node.Config{DataDir: filepath.Join(f.cluster.Dir, name), NoListen: true, Logger: quiet})
	f.must(err)
	err = device.AwaitReady(f.ctx)
	if err == nil {
		site, err = device.Client(client.Config{})
	}
	if err != nil {
		t.Fatal(errors.Join(err, device.Close()))
	}
	ctx, cancel := context.WithCancel(f.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := link.Run(ctx, link.Config{Site: site, File: file, Send: []string{"store:*"}, Logger: quiet}); err != nil {
			t.Error(err)
		}
	})
	return site, func() {
		cancel()
		running.Wait()
		site.Close()
		f.must(device.Close())
	}
}

// finishUploads starts the stored site and its link.
func (f *servedFleet) finishUploads() {
	t, hub, ctx := f.cluster.T, f.cluster.Admin, f.ctx
	site, stop := f.startStoredSite("booth")
	defer stop()
	copies := api.TaskFilter{FleetID: "booth", Action: "store"}
	for _, x := range f.list(copies) {
		if x.State == "failed" {
			_, err := hub.Retry(ctx, x.TaskID)
			f.must(err)
		}
	}
	_, err := site.ResumeTasks(ctx, api.Pause{Capability: "store:sale"})
	f.must(err)
	want := map[string]string{"reopened": `"stored reopened"`, "failed": `"new failed"`, "paused": `"new paused"`}
	f.cluster.Eventually("the uploads complete", func() error { return checkResults(ctx, site, want) })
	if got := len(f.list(copies)); got != len(want) {
		t.Errorf("the hub has %d copies, want %d", got, len(want))
	}
}

// checkResults compares the results of a site's uploads with the expected ones, by idempotency key.
func checkResults(ctx context.Context, site *client.Client, want map[string]string) error {
	page, err := site.Tasks(ctx, api.TaskFilter{Action: "store"})
	if err != nil || len(page.Tasks) != len(want) {
		return fmt.Errorf("%d uploads, %v; want %d", len(page.Tasks), err, len(want))
	}
	for _, upload := range page.Tasks {
		x, err := site.Task(ctx, upload.TaskID, 0)
		if err != nil || string(x.Result) != want[x.IdempotencyKey] {
			return fmt.Errorf("%s is %s with the result %s, %v; want %s", upload.IdempotencyKey, x.State, x.Result, err, want[upload.IdempotencyKey])
		}
	}
	return nil
}

// declareVisits declares the handlers of the stored tasks, whose input is their idempotency key.
func declareVisits(app *durable.App) *durable.Declared[string, string] {
	dose := durable.Effect(app, "give:dose", markAsNew, nil)
	visit := func(ctx context.Context, key string) (string, error) {
		switch key {
		case "checkpoint":
			return durable.Do(ctx, "copy", copyPages)
		case "abandoned":
			return awaitReplyTwice(ctx)
		case "tool":
			return durable.Do(ctx, "share", shareRecord)
		case "released":
			return durable.Call(ctx, "dose", dose, "dose", durable.Key("dose"))
		}
		return "", client.Permanent(fmt.Errorf("no stored task has the key %q", key))
	}
	return durable.Task(app, "handle:visit", func(ctx context.Context, key string) (string, error) {
		intake, err := markedStep(ctx, "intake")
		if err != nil {
			return "", err
		}
		outcome, err := visit(ctx, key)
		return intake + ", " + outcome, err
	})
}

// copyPages returns the step's checkpoint and the task's.
func copyPages(ctx context.Context) (string, error) {
	var page, cursor string
	attempt := durable.Current(ctx)
	err := errors.Join(attempt.StepCheckpoint(ctx, &page), attempt.Checkpoint(&cursor))
	return page + ", " + cursor, err
}

// awaitReplyTwice abandons its first wait, which must take no signal in a replay.
func awaitReplyTwice(ctx context.Context) (string, error) {
	brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	first, err := durable.Signal[string](brief, "reply")
	if errors.Is(err, context.DeadlineExceeded) {
		first = "no reply"
	} else if err != nil {
		return "", err
	}
	if _, err := durable.Signal[string](ctx, "continue"); err != nil {
		return "", err
	}
	second, err := durable.Signal[string](ctx, "reply")
	return first + ", " + second, err
}

const maskedPassword = "correct-horse"

// shareRecord calls a tool that needs approval, and returns its text.
func shareRecord(ctx context.Context) (string, error) {
	const call = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"share","arguments":{"password":"` + maskedPassword + `"}}}`
	proxy, err := durable.Proxy(ctx, "records")
	if err != nil {
		return "", err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, proxy.BaseURL+"/mcp", strings.NewReader(call))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := proxy.HTTPClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var reply struct {
		Result struct{ Content []struct{ Text string } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&reply); err != nil || len(reply.Result.Content) != 1 {
		return "", fmt.Errorf("the tool's response has the status %d and the result %+v: %v", resp.StatusCode, reply.Result, err)
	}
	return reply.Result.Content[0].Text, nil
}
