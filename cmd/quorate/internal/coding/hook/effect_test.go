//go:build e2e

package hook

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// TestEffects checks the approval of commands against a real node.
func TestEffects(t *testing.T) {
	defer func(retry time.Duration) { effectRetry = retry }(effectRetry)
	effectRetry = time.Minute
	at, admin := startEffectNode(t)
	for name, scenario := range map[string]func(*effectWorld){
		"exact command": approvalCoversExactCommand, "once": approvalPassesOnce, "secrets": secretsAreBoundButNotStored,
		"rejection": rejectionIsExplained, "several effects": eachEffectIsApproved, "own declaration": ownDeclarationOpensNothing,
		"unknown outcomes": onlySuccessCompletes, "codex": codexStatusIsInTranscript, "gemini": geminiHasNoCallID, "two hooks": twoHooksPassOneCall,
		"lost responses": lostResponsesKeepApproval, "unavailable": unavailableClusterAsks, "allowed offline": offlineRunUsesApproval, "no rules": noRulesNoNoise,
		"source": approvalCoversSource, "frozen node": frozenNodeIsSkipped,
	} {
		t.Run(name, func(t *testing.T) { scenario(newEffectWorld(t, at, admin)) })
	}
}

func approvalCoversExactCommand(w *effectWorld) {
	const line = "make deploy ENV=staging"
	commit := w.git("rev-parse", "HEAD")
	w.expect(w.call(line).with("session_id", "earlier"), "deny", "a person looks first")
	w.send(effectEvent{"hook_event_name": "SessionEnd", "session_id": "earlier"})
	w.approved(w.call(line))
	task := w.tasks("ready", 1)[0]
	for _, part := range []string{line, w.repo, commit[:12]} {
		if !strings.Contains(task.Description, part) || !strings.Contains(string(task.Input), part) {
			w.Errorf("the approver does not see %q in %s", part, jsonOf(task))
		}
	}
	for _, other := range []string{"make deploy ENV=prod", "REGION=eu " + line, line + " && make deploy ENV=prod", "cd sub && " + line} {
		w.expect(w.call(other), "deny", "task approve")
	}
	w.expect(w.call(line).with("cwd", filepath.Join(w.repo, "sub")), "deny", "task approve")
	w.commit()
	w.expect(w.call(line), "deny", "task approve")
	w.git("reset", "-q", commit)
	w.tasks("awaiting_approval", 6)
	w.expect(w.call(line).with("session_id", "later"), "")
	if task = w.tasks("running", 1)[0]; task.LeaseSeconds != effectLease.Seconds() {
		w.Errorf("the lease lasts %v s", task.LeaseSeconds)
	}
	w.expect(w.call("dropdb shop"), "deny", "forbid", "keep the data")
	w.expect(w.call(line+" X="+strings.Repeat("x", maxEffectCommand)), "deny", "too long to review")
	w.expect(w.call("make deploy 'ENV=prod"), "ask", "cannot analyze")
}

func approvalCoversSource(w *effectWorld) {
	w.git("worktree", "add", "-q", "-b", "other", "../wt")
	write := func(name, text string) func() {
		return func() { w.check(os.WriteFile(filepath.Join(w.repo, name), []byte(text), 0o600)) }
	}
	write("../wt/deploy.sh", "")()
	write("deploy.py", "staging")()
	commit := func() { w.git("-C", "../wt", "commit", "-q", "--allow-empty", "-m", "change") }
	_, err := w.admin.PutPack(w.Context(), strings.NewReplacer("pack: effects", "pack: drops", "publish:*", "drop:*", `["drop:*"]`, `["other:*"]`).Replace(effectPack), "ann")
	w.check(err)
	w.bind("drops@1")
	write("m.sql", "select 1; drop table tmp;")()
	for _, c := range []struct {
		line, shown string
		change      func()
	}{
		{"make -C ../wt deploy", "wt at commit", commit},
		{"../wt/deploy.sh", "(branch other)", commit},
		{"make deploy", "(branch ", func() { w.git("checkout", "-q", "-b", "feature") }},
		{"python deploy.py", "(branch feature)", write("deploy.py", "production")},
		{"psql -f m.sql", "runs `drop table tmp`", write("m.sql", "select 1; drop table tmp; drop table users;")},
	} {
		w.approved(w.call(c.line))
		old := w.tasks("ready", 1)[0]
		if !strings.Contains(old.Description, c.shown) {
			w.Errorf("the approver does not see %q in %q", c.shown, old.Description)
		}
		c.change()
		w.send(w.started(w.call(c.line)).succeeded()) // needs its own approval
		_, err := w.admin.Cancel(w.Context(), old.TaskID, "")
		w.check(err)
	}
}

func frozenNodeIsSkipped(w *effectWorld) {
	defer func(d time.Duration) { nodeSilence = d }(nodeSilence)
	var requests atomic.Int64
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/tasks" || r.URL.Query().Get("limit") != "1" { // not the ping
			requests.Add(1)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer frozen.Close()
	login := logins.OfAgent(coding.ClaudeCode)
	login.API = append([]string{frozen.URL}, login.API...)
	w.check(login.Save())

	nodeSilence = 50 * time.Millisecond
	cl, err := clusterClient(login, login.Login, time.Minute)
	w.check(err)
	defer cl.Close()
	w.check(logins.Ping(w.Context(), cl))

	nodeSilence = time.Hour
	w.started(w.call("make deploy"))
	w.expect(effectEvent{"hook_event_name": "PreToolUse", "tool_name": "Write", "tool_input": map[string]any{"file_path": "a.go"}}, "")
	if n := requests.Load(); n > 0 {
		w.Errorf("later events sent %d requests to the frozen node", n)
	}
}

func approvalPassesOnce(w *effectWorld) {
	w.approved(w.call("make deploy"))
	passed := make(chan effectEvent, 4)
	var all sync.WaitGroup
	for _, session := range []string{"one", "one", "two", "three"} {
		all.Go(func() {
			if e := w.call("make deploy").with("session_id", session); decisionOf(w.send(e)) == "" {
				passed <- e
			}
		})
	}
	if all.Wait(); len(passed) != 1 {
		w.Fatalf("%d calls passed", len(passed))
	}
	winner := <-passed
	w.expect(winner, "deny", "already started")
	w.send(winner.with("tool_use_id", "another").succeeded())
	w.tasks("running", 1)
	w.send(winner.succeeded())
	w.tasks("completed", 1)
	w.check(os.RemoveAll(effectStoreOf(logins.OfAgent(coding.ClaudeCode)).dir))
	w.expect(w.call("make deploy"), "deny", "already run successfully", "task approve")
	w.send(w.started(w.call("make deploy")).succeeded())
	w.tasks("completed", 2)
}

// twoHooksPassOneCall checks an agent that runs the hook from both the user's and the project's settings.
func twoHooksPassOneCall(w *effectWorld) {
	for _, dir := range []string{filepath.Dir(w.repo), w.repo} {
		w.check(logins.ReplaceFile(filepath.Join(dir, ".codex", "hooks.json"), []byte(`{"command":"quorate hook"}`), 0o600, 0o700))
	}
	e := w.started(w.call("make deploy").with("turn_id", "t"))
	w.expect(e, "")
	w.expect(e.with("tool_use_id", "another"), "deny", "already started")
	for range 2 {
		w.send(e.after(map[string]any{"exit_code": 0}))
	}
	w.tasks("completed", 1)
	w.expect(e, "deny", "task approve")
}

func secretsAreBoundButNotStored(w *effectWorld) {
	const line = "make deploy TOKEN=liveZq7"
	w.approved(w.call(line))
	w.expect(w.call(line), "deny", "two people")
	task := w.tasks("awaiting_approval", 1)[0]
	w.approve(&task, "bob")
	w.expect(w.call("make deploy TOKEN=other;./other"), "deny", "task approve")
	if hidden := w.tasks("awaiting_approval", 1)[0]; !strings.HasPrefix(hidden.Description, "Warning") {
		w.Errorf("no warning about the hidden command: %s", hidden.Description)
	}
	w.expect(w.call(line), "")
	stored := jsonOf([]any{task, effectStoreOf(logins.OfAgent(coding.ClaudeCode)).attempts("")})
	if strings.Contains(string(stored), "Zq7") {
		w.Errorf("the secret is stored: %s", stored)
	}
}

func rejectionIsExplained(w *effectWorld) {
	w.expect(w.call("make deploy"), "deny")
	_, err := w.admin.Reject(w.Context(), w.tasks("awaiting_approval", 1)[0].TaskID, api.Judgement{By: "ann", Reason: "not on Friday"})
	w.check(err)
	prompt := effectEvent{"hook_event_name": "UserPromptSubmit", "prompt": "try again"}
	w.send(prompt)
	for range 2 {
		w.expect(w.call("make deploy"), "deny", "rejected by ann: not on Friday")
	}
	w.tasks("awaiting_approval", 0)
	w.send(prompt)
	w.started(w.call("make deploy"))
}

func eachEffectIsApproved(w *effectWorld) {
	e := w.call("npm publish; make deploy")
	w.expect(e, "deny", "publish:", "deploy:")
	for _, task := range w.tasks("awaiting_approval", 2) {
		w.expect(e, "deny", task.TaskID)
		w.tasks("running", 0)
		w.approve(&task, "ann")
	}
	w.expect(e, "")
	w.send(e.succeeded())
	if w.tasks("completed", 1)[0].Action != "deploy" || w.tasks("unknown", 1)[0].Action != "publish" {
		w.Error("the line's exit status is that of its last command")
	}
}

func ownDeclarationOpensNothing(w *effectWorld) {
	w.expect(w.call("make deploy ENV=staging"), "deny")
	hooks := w.tasks("awaiting_approval", 1)[0]
	own := api.ActionRequest{AgentID: hooks.AgentID, TaskSpec: api.TaskSpec{Action: "deploy", Target: hooks.Target, Guarantee: "exactly_once",
		IdempotencyKey: w.repo, Verify: hooks.Verify, Input: []byte(`{"command":"make deploy"}`)}}
	v, err := w.admin.Declare(w.Context(), own)
	w.check(err)
	w.approve(&api.Task{TaskID: v.TaskID}, "ann")
	_, err = w.admin.Declare(w.Context(), own)
	w.check(err)
	w.tasks("running", 1)
	w.expect(w.call("make deploy"), "deny", "task approve")

	// An approved task that only has the key of the hook's next request is not that request.
	_, err = w.admin.Cancel(w.Context(), hooks.TaskID, "")
	w.check(err)
	own.IdempotencyKey = strings.TrimSuffix(hooks.IdempotencyKey, "1") + "2"
	v, err = w.admin.Declare(w.Context(), own)
	w.check(err)
	w.approve(&api.Task{TaskID: v.TaskID}, "ann")
	w.expect(w.call("make deploy ENV=staging"), "deny", "could not be started")
	w.expect(w.call("make deploy ENV=staging"), "deny", "task approve")
}

func onlySuccessCompletes(w *effectWorld) {
	ends := []func(effectEvent) effectEvent{
		func(e effectEvent) effectEvent { return e.with("hook_event_name", "PostToolUseFailure") },
		func(e effectEvent) effectEvent { return e.after(map[string]any{"stdout": "", "backgroundTaskId": "b"}) },
		func(e effectEvent) effectEvent { return e.after(nil) },
		func(e effectEvent) effectEvent {
			return e.succeeded().with("tool_input", map[string]any{"command": "true"})
		},
		func(effectEvent) effectEvent { return effectEvent{"hook_event_name": "Stop"} },
		func(effectEvent) effectEvent {
			return effectEvent{"hook_event_name": "StopFailure", "error": "rate_limit"}
		},
		func(effectEvent) effectEvent { return effectEvent{"hook_event_name": "SessionEnd"} },
	}
	for _, end := range ends {
		w.send(end(w.started(w.call("make deploy"))))
		w.expect(w.call("make deploy").with("session_id", "two"), "deny", "task resolve")
		w.resolve("not-done")
	}
	for _, line := range []string{"make deploy || true", "make deploy | tee log", "make deploy &"} {
		w.expect(w.started(w.call(line)).succeeded(), "", "hides the exit status")
		w.resolve("not-done")
	}
	late := w.started(w.call("make deploy"))
	w.send(effectEvent{"hook_event_name": "Stop"})
	w.tasks("unknown", 1)
	w.send(late.succeeded())
	w.tasks("completed", 1)
}

func codexStatusIsInTranscript(w *effectWorld) {
	path := filepath.Join(w.TempDir(), "rollout-1.jsonl")
	for state, status := range map[string]string{"completed": `"completed","exit_code":0`, "unknown": `"failed","exit_code":3`} {
		e := w.started(w.call("make deploy ENV="+state).with("turn_id", "t").with("transcript_path", path))
		w.send(effectEvent{"hook_event_name": "Stop", "turn_id": "t"})
		w.tasks("running", 1)
		record := `{"payload":{"type":"item_completed","item":{"type":"CommandExecution","id":` + string(jsonOf(e["tool_use_id"])) + `,"status":` + status + "}}}\n"
		w.check(os.WriteFile(path, []byte(record), 0o600))
		w.send(e.after("deployed\n"))
		w.tasks(state, 1)
	}
}

func geminiHasNoCallID(w *effectWorld) {
	e := w.started(effectEvent{"hook_event_name": "BeforeTool", "tool_name": "run_shell_command", "tool_input": map[string]any{"command": "make deploy", "dir_path": "sub"}})
	after := e.after(map[string]any{"llmContent": "Output: ok\nProcess Group PGID: 7"}).with("hook_event_name", "AfterTool")
	w.send(after.with("tool_input", map[string]any{"command": "ls", "dir_path": "sub"}))
	w.tasks("running", 1)
	w.send(after)
	w.tasks("completed", 1)
}

func answerWith(status int, body string) effectFault {
	return func(out http.ResponseWriter, r *http.Request, _ http.Handler) {
		out.WriteHeader(status)
		_, _ = io.WriteString(out, body)
	}
}

func lostResponsesKeepApproval(w *effectWorld) {
	w.approved(w.call("make deploy"))
	var lost atomic.Bool
	w.inject(func(out http.ResponseWriter, r *http.Request, node http.Handler) {
		switch {
		case lost.Load():
		case r.URL.Path == "/v1/actions":
			node.ServeHTTP(httptest.NewRecorder(), r)
			lost.Store(true)
		default:
			node.ServeHTTP(out, r)
		}
	})
	w.expect(w.call("make deploy"), "deny", "Try again")
	w.tasks("running", 1)
	w.inject(nil)
	e := w.call("make deploy").with("session_id", "two")
	w.expect(e, "")
	w.inject(answerWith(200, ""))
	w.send(e.succeeded())
	w.inject(nil)
	w.expect(w.call("make deploy"), "deny", "already run successfully")
}

func unavailableClusterAsks(w *effectWorld) {
	w.inject(answerWith(200, "{}"))
	w.expect(w.call("git push --force"), "ask") // the rules were never read
	w.inject(nil)
	w.send(effectEvent{"hook_event_name": "SessionStart", "session_id": "earlier"})
	w.timeout = 200 * time.Millisecond // every request fails anyway
	silent := func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}
	for _, fault := range []effectFault{answerWith(401, `{"code":"token_invalid","layer":7}`), answerWith(503, ""), answerWith(200, "<html>"), answerWith(200, "{}"), silent} {
		w.inject(fault)
		w.send(effectEvent{"hook_event_name": "SessionStart"})
		w.expect(w.call("make deploy"), "ask", "quorate doctor")
		w.expect(w.call("make deploy").with("turn_id", "t"), "deny", "Ask your user")
		w.expect(w.call("git push --force"), "") // no rule names it
	}
	w.expect(effectEvent{"hook_event_name": "PreToolUse", "tool_name": "Write", "tool_input": map[string]any{"file_path": "a.go"}}, "")
}

func offlineRunUsesApproval(w *effectWorld) {
	w.approved(w.call("make deploy"))
	w.inject(answerWith(200, ""))
	w.expect(w.call("make deploy"), "ask")
	w.inject(nil)
	w.send(effectEvent{"hook_event_name": "Stop"})
	w.tasks("ready", 1) // the user declined

	w.inject(answerWith(200, ""))
	e := w.call("make deploy")
	w.expect(e, "ask")
	w.send(e.succeeded())
	w.inject(nil)
	w.expect(w.call("make deploy"), "deny", "already run successfully")
}

func noRulesNoNoise(w *effectWorld) {
	w.bind()
	e := w.call("make deploy")
	if response := w.send(e) + w.send(e.succeeded()); response != "" {
		w.Error(response)
	}
	w.tasks("awaiting_approval", 0)
	w.inject(answerWith(200, ""))
	w.expect(w.call("make deploy").with("session_id", "two"), "")
}
