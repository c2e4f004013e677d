//go:build e2e

package hook

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const effectPack = `pack: effects
version: 1
rules:
  - id: review
    trigger: {verbs: ["deploy:*", "publish:*"]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a person looks first
  - id: live-key
    trigger: {verbs: ["deploy:*"]}
    validations: [{cel: '!task.input.command.contains("TOKEN=live")'}]
    on_violation: require_approval
    approvers: 2
    message: two people look first
  - id: never
    trigger: {verbs: ["drop:*"]}
    validations: [{cel: "false"}]
    message: keep the data
`

// effectWorld is one user with a repository, whose coding agents reach a node through a proxy.
type effectWorld struct {
	*testing.T
	admin   *client.Client
	fleet   string
	repo    string
	timeout time.Duration
	calls   atomic.Int64
	fault   atomic.Pointer[effectFault]
}

// effectFault answers a request in place of the node.
type effectFault func(w http.ResponseWriter, r *http.Request, node http.Handler)

// startEffectNode returns the URL of a node on which effectPack is stored, and a client.
func startEffectNode(t *testing.T) (*url.URL, *client.Client) {
	cfg := node.Edge()
	cfg.DataDir, cfg.BootstrapExpect, cfg.Logger = t.TempDir(), 1, slog.New(slog.DiscardHandler)
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.AwaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	at := &url.URL{Scheme: "http", Host: n.APIAddr()}
	admin, err := (&logins.Login{API: []string{at.String()}}).Client(time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(admin.Close)
	if _, err := admin.PutPack(t.Context(), effectPack, "ann"); err != nil {
		t.Fatal(err)
	}
	return at, admin
}

func newEffectWorld(t *testing.T, at *url.URL, admin *client.Client) *effectWorld {
	home := resolvedDir(t.TempDir())
	w := &effectWorld{T: t, admin: admin, fleet: api.DefaultFleet, repo: filepath.Join(home, "shop-"+lineDigest(t.Name())[:8]), timeout: time.Minute}
	for name, value := range map[string]string{"HOME": home, "XDG_CONFIG_HOME": home + "/config", "XDG_CACHE_HOME": home + "/cache", "GIT_CONFIG_NOSYSTEM": "1",
		"CLAUDE_CONFIG_DIR": "", "CODEX_HOME": ""} {
		t.Setenv(name, value)
	}
	w.check(os.MkdirAll(filepath.Join(w.repo, "sub"), 0o700))
	w.git("init", "-q")
	w.commit()
	forward := httputil.NewSingleHostReverseProxy(at)
	proxy := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if fault := w.fault.Load(); fault != nil && *fault != nil {
			(*fault)(out, r, forward)
		} else {
			forward.ServeHTTP(out, r)
		}
	}))
	t.Cleanup(proxy.Close)
	for _, name := range []string{coding.ClaudeCode, coding.Codex, coding.Gemini} {
		w.check((&logins.Agent{Login: logins.Login{API: []string{proxy.URL}}, Name: filepath.Base(w.repo) + "-" + name, Program: name}).Save())
	}
	w.bind("effects@1")
	return w
}

func (w *effectWorld) check(err error) {
	if w.Helper(); err != nil {
		w.Fatal(err)
	}
}

func (w *effectWorld) bind(packs ...string) {
	_, err := w.admin.BindFleet(w.Context(), w.fleet, packs, "ann")
	w.check(err)
}

func (w *effectWorld) inject(fault effectFault) { w.fault.Store(&fault) }

func (w *effectWorld) git(args ...string) string {
	out, err := exec.Command("git", append([]string{"-C", w.repo, "-c", "user.name=x", "-c", "user.email=x@example.org"}, args...)...).CombinedOutput()
	if err != nil {
		w.Fatalf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

func (w *effectWorld) commit() { w.git("commit", "-q", "--allow-empty", "-m", "change") }

// effectEvent is a hook event. Its defaults are those of Claude Code's session "one".
type effectEvent map[string]any

func (e effectEvent) with(name string, value any) effectEvent {
	e = maps.Clone(e)
	e[name] = value
	return e
}

// after returns the event that follows a tool call.
func (e effectEvent) after(result any) effectEvent {
	return e.with("hook_event_name", "PostToolUse").with("tool_response", result)
}

func (e effectEvent) succeeded() effectEvent {
	return e.after(map[string]any{"stdout": "", "interrupted": false})
}

// call returns the event before a new call of the shell tool.
func (w *effectWorld) call(line string) effectEvent {
	return effectEvent{"hook_event_name": "PreToolUse", "tool_name": "Bash", "tool_input": map[string]any{"command": line}, "tool_use_id": fmt.Sprint("call-", w.calls.Add(1))}
}

func (w *effectWorld) send(e effectEvent) string {
	all := effectEvent{"session_id": "one", "cwd": w.repo}
	maps.Copy(all, e)
	response, _ := Handle(w.Context(), strings.NewReader(string(jsonOf(all))), w.timeout)
	return response
}

// expect sends an event and checks the decision, which is "" if the call may run, and parts of the response.
func (w *effectWorld) expect(e effectEvent, decision string, parts ...string) {
	w.Helper()
	response := w.send(e)
	if decisionOf(response) != decision {
		w.Fatalf("%v: got %q, want decision %q", e, response, decision)
	}
	for _, part := range parts {
		if !strings.Contains(response, part) {
			w.Fatalf("%v: %q lacks %q", e, response, part)
		}
	}
}

func decisionOf(response string) string {
	var r struct {
		Decision           string
		HookSpecificOutput struct{ PermissionDecision string }
	}
	_ = json.Unmarshal([]byte(response), &r) // an empty response has no decision
	return r.Decision + r.HookSpecificOutput.PermissionDecision
}

// tasks checks how many of the repository's effects are in a state, and returns them.
func (w *effectWorld) tasks(state string, want int) []api.Task {
	w.Helper()
	page, err := w.admin.Tasks(w.Context(), api.TaskFilter{Target: filepath.Base(w.repo), States: []string{state}})
	if w.check(err); len(page.Tasks) != want {
		w.Fatalf("%d tasks are %s, want %d: %s", len(page.Tasks), state, want, jsonOf(page.Tasks))
	}
	return page.Tasks
}

func (w *effectWorld) approve(t *api.Task, by string) {
	_, err := w.admin.Approve(w.Context(), t.TaskID, api.Judgement{By: by})
	w.check(err)
}

// approved requests a command and approves it.
func (w *effectWorld) approved(e effectEvent) effectEvent {
	w.Helper()
	w.expect(e, "deny", "quorate task approve")
	w.approve(&w.tasks("awaiting_approval", 1)[0], "ann")
	return e
}

// started requests, approves and starts a command.
func (w *effectWorld) started(e effectEvent) effectEvent {
	w.Helper()
	w.expect(w.approved(e), "")
	return e
}

// resolve checks that one effect is unknown, and resolves it.
func (w *effectWorld) resolve(as string) {
	w.Helper()
	_, err := w.admin.Resolve(w.Context(), w.tasks("unknown", 1)[0].TaskID, api.Resolution{As: as, Evidence: "checked", By: "ann"})
	w.check(err)
}
