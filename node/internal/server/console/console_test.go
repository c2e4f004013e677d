package console

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

const id = "t000g38l5a55j6erppt3te011k4"

// evil is hostile input that a user could put in any field.
const evil = `</title><script>alert(1)</script><img src=x onerror=alert(2)>"'` + "`javascript:alert(3)\x1b[2J\u202egnp.exe"

// fake is a small cluster in which every name contains evil.
type fake struct {
	state string
	down  bool
	did   []string
	many  int // numbered steps, in addition to one of each kind
}

func (f *fake) one() api.Task {
	now := time.Now().Add(-time.Minute)
	in, _ := json.Marshal(map[string]string{evil: evil + strings.Repeat("x", 10_000)})
	return api.Task{TaskID: id, State: f.state, AgentID: evil, LastError: evil, StolenFrom: evil, CreatedAt: now, UpdatedAt: now, StartedAt: &now, AssignedAt: &now, Attempts: 2,
		TaskSpec: api.TaskSpec{Action: evil, Target: evil, Description: strings.Repeat("W", 10_000), Input: in, SessionID: evil, Customer: evil, FleetID: evil, IdempotencyKey: evil, Guarantee: "exactly_once"},
		TaskTxn:  api.TaskTxn{StepCount: len(f.steps()), SubmittedBy: evil, RequestDigest: "d1", ApproversNeeded: 2, Rule: evil, ApprovedBy: []api.Consent{{By: evil, At: now}}}}
}

var errDown = problem.RequestTimeout(3)

func answer[T any](f *fake, v T) (T, error) {
	if f.down {
		var none T
		return none, errDown
	}
	return v, nil
}

func (f *fake) Task(context.Context, string, time.Duration) (api.Task, error) { return f.one(), nil }

func (f *fake) Tasks(_ context.Context, q api.TaskFilter) (api.TaskPage, error) {
	if q.DeadLetters {
		q.States = []string{"failed"}
	}
	if q.RollbackFailed || len(q.States) > 0 && !strings.Contains(strings.Join(q.States, " "), f.state) {
		return answer(f, api.TaskPage{})
	}
	return answer(f, api.TaskPage{Tasks: []api.Task{f.one()}})
}

func (f *fake) Why(context.Context, string) (api.Why, error) {
	return answer(f, api.Why{Summary: evil, Details: []string{evil}})
}

func (f *fake) Agent(context.Context, string) (api.Agent, error) {
	return api.Agent{Manifest: api.Manifest{AgentID: evil, Description: evil, Capabilities: []api.Capability{{Action: evil, Target: evil}}}, State: "healthy", StateReason: evil}, nil
}

func (f *fake) Agents(ctx context.Context, _ api.AgentFilter) (api.AgentPage, error) {
	a, _ := f.Agent(ctx, "")
	return answer(f, api.AgentPage{Agents: []api.Agent{a}})
}

func (f *fake) Reservations(context.Context, api.ReservationFilter) (api.ReservationPage, error) {
	return answer(f, api.ReservationPage{Reservations: []api.Reservation{{AgentID: evil, Repository: evil, Paths: []string{evil}, Reason: evil, State: "held"}}})
}

func (f *fake) Handoffs(context.Context, api.HandoffFilter) (api.HandoffList, error) {
	return answer(f, api.HandoffList{Handoffs: []api.Handoff{{TaskID: id, Capability: evil, From: evil, To: evil, Reason: evil}}})
}

func (f *fake) Costs(context.Context, api.CostFilter) (api.CostList, error) {
	x := api.Cost{Model: evil, Credential: evil, AgentID: evil, TaskID: id, Calls: 2, TokensIn: 1000, TokensOut: 234, Money: 0.25}
	return answer(f, api.CostList{Costs: []api.Cost{x, {AgentID: evil, Calls: 1}}, Total: x})
}

func (f *fake) Audit(context.Context, api.AuditFilter) (api.RecordPage, error) {
	return answer(f, api.RecordPage{Records: []api.Record{{Verb: "fail", AgentID: evil, Action: evil, Target: evil, Detail: evil, Actor: evil, Time: time.Now(), AssignedAt: time.Now().Add(-time.Second)}}})
}

func (f *fake) Cluster(context.Context) (api.Cluster, error) {
	return answer(f, api.Cluster{Cluster: evil, NodeID: evil, Tasks: map[string]int{f.state: 1}, DeadLetters: new(1), Nodes: []api.NodeStatus{{NodeID: evil, State: "unreachable"}},
		Queue: []api.QueueStatus{{Capability: evil + ":x", Queued: 3, OldestSeconds: 100}}, Shards: []api.ShardStatus{{Shard: 1, Leader: evil}}})
}

func (f *fake) Certification(context.Context, string) (api.Certification, error) {
	return answer(f, api.Certification{Tier: evil, Why: evil})
}

func (f *fake) Doctor(context.Context) (api.Doctor, error) {
	return answer(f, api.Doctor{Checks: []api.DoctorCheck{{Layer: 2, Name: evil, Status: "warn", Detail: evil, Hint: evil}}})
}

func (f *fake) Nodes(context.Context) (api.NodeList, error) { return answer(f, api.NodeList{}) }

func (f *fake) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	f.did = append(f.did, fmt.Sprintf("approve %s by %s (%s) %s: %s", id, j.By, api.CallerOf(ctx).Name, j.Digest, j.Reason))
	return f.one(), nil
}

func (f *fake) Reject(context.Context, string, api.Judgement) (api.Task, error) {
	f.did = append(f.did, "reject")
	return api.Task{}, problem.NoTask("changed " + evil)
}

func (f *fake) note(format string, args ...any) { f.did = append(f.did, fmt.Sprintf(format, args...)) }

func (f *fake) Release(_ context.Context, id, by, reason string) error {
	f.note("release %s by %s: %s", id, by, reason)
	return nil
}

func (f *fake) DrainNode(_ context.Context, id, by string) (api.ClusterNode, error) {
	f.note("drain %s by %s", id, by)
	return api.ClusterNode{}, nil
}

func (f *fake) RollbackSession(_ context.Context, id string, r api.SessionRollback) (api.Task, error) {
	f.note("undo %s of %s by %s, skip %v", id, r.FleetID, r.By, r.SkipIrreversible)
	return f.one(), nil
}

// door is an authenticator that accepts one token with one role.
type door struct{ token, role string }

func (d door) Enter(r *http.Request, o *ops.Operation) (context.Context, func(), error) {
	switch r.Header.Get("Authorization") {
	case "":
		return nil, nil, problem.TokenMissing()
	case "Bearer " + d.token:
		c := api.Caller{Name: "ann", Known: api.KnownToken, Roles: []string{d.role}}
		return api.WithCaller(r.Context(), c), func() {}, ops.Authorize(&c, o)
	}
	return nil, nil, problem.TokenRefused("no such token")
}

func ask(h http.Handler, method, path string, form url.Values, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(form.Encode()))
	if method == "POST" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func open(f *fake, d ops.Authenticator) http.Handler {
	return New(f.table(), Config{Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), Authenticator: d})
}

var everyPage = []string{"", "tasks", "tasks?state=all", "tasks/" + id, "tasks/" + id + "?scale=steps", "agents", "agents/a", "reservations", "cluster", "nothing", "signin",
	"bulk?do=cancel", "bulk?do=dismiss", "tasks?state=dead_letters", "bulk?do=retry&state=failed", "tasks?session=s", "tasks?agnet=a",
	"submit", "crew", "costs", "costs?by=task&days=7", "costs?by=customer", "tasks?customer=c", "keys", "keys?capability=a:b&key=k", "schedules", "schedules/s", "tasks/" + id + "/steps/1", "tasks/" + id + "/steps/4", "tasks/" + id + "?find=" + url.QueryEscape("<script>")}

var (
	elements  = regexp.MustCompile(`(?i)<(script|img|iframe|object|embed|style|base)\b[^>]*>`)
	handlers  = regexp.MustCompile(`(?i)\s(on[a-z]+|style)\s*=`)
	elsewhere = regexp.MustCompile(`(?i)(href|action|src)="(javascript|data|https?):`)
	values    = regexp.MustCompile(`"[^"]*"`)
	tags      = regexp.MustCompile(`<[a-zA-Z/][^>]*>`)
)

// User input is escaped on every page and in every state. No page loads external resources.
func TestUserInputIsEscaped(t *testing.T) {
	for _, state := range []string{"awaiting_approval", "unknown", "running", "failed", "completed", "ready", "rolling_back"} {
		h := open(&fake{state: state}, nil)
		for _, path := range everyPage {
			w := ask(h, "GET", Prefix+path, nil)
			page := w.Body.String()
			if want := map[bool]int{true: 404, false: 200}[path == "nothing"]; w.Code != want || !strings.HasSuffix(page, "</html>\n") {
				t.Fatalf("%s, %s: %d, %.300s", path, state, w.Code, page)
			}
			if e := elements.FindAllString(page, -1); len(e) != 1 || !strings.HasPrefix(e[0], `<script src="/ui/console.js`) {
				t.Errorf("%s, %s: %q", path, state, e)
			}
			for _, tag := range tags.FindAllString(page, -1) {
				if m := elsewhere.FindString(tag) + handlers.FindString(values.ReplaceAllString(tag, "")); m != "" {
					t.Errorf("%s, %s: %q in %.200s", path, state, m, tag)
				}
			}
			if strings.ContainsAny(tags.ReplaceAllString(page, ""), "\x1b\u202e") {
				t.Errorf("%s, %s: a control character", path, state)
			}
			if p := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'none'") || strings.Contains(p, "unsafe") {
				t.Errorf("%s: policy %q", path, p)
			}
		}
	}
}

// A section that fails to load is shown as unavailable, not as empty.
func TestUnavailableIsNotShownAsEmpty(t *testing.T) {
	h := open(&fake{state: "ready", down: true}, nil)
	for path, want := range map[string]string{"": "Tasks awaiting approval could not be loaded", "tasks": "The list of tasks could not be loaded", "agents": "The list of agents could not be loaded",
		"crew": "The backlogs could not be loaded", "schedules": "Limits could not be loaded", "tasks/" + id + "?show=open": "The steps could not be loaded",
		"reservations": "Handoffs could not be loaded", "cluster": "Cluster status could not be loaded", "tasks/" + id: "The records could not be loaded"} {
		page := ask(h, "GET", Prefix+path, nil).Body.String()
		if !strings.Contains(page, want) {
			t.Errorf("%s lacks %q", path, want)
		}
		if m := regexp.MustCompile(`Nothing needs attention\.|No tasks? (is|are|match)|No agents are|>0</b>`).FindString(page[strings.Index(page, "<main"):]); m != "" {
			t.Errorf("%s says %q", path, m)
		}
	}
}

// Call costs are shown per agent and per task, and omitted when unknown.
func TestCosts(t *testing.T) {
	for path, want := range map[string]string{"agents": "cost <b>0.2500</b> and 1,234 tokens", "agents/a": `2 calls, 1,234 tokens</td><td class="num">0.2500</td>`, "tasks/" + id: "<dd title=\"2 calls through the credential proxy\">0.2500, 1,234 tokens</dd>"} {
		if page := ask(open(&fake{state: "running"}, nil), "GET", Prefix+path, nil).Body.String(); !strings.Contains(page, want) {
			t.Errorf("%s lacks %s: %s", path, want, page)
		}
		if page := ask(open(&fake{state: "running", down: true}, nil), "GET", Prefix+path, nil).Body.String(); strings.Contains(page, "took <b>") || strings.Contains(page, "<dt>Cost") || strings.Contains(page, "in seven days") {
			t.Errorf("%s says what nobody knows: %s", path, page)
		}
	}
}

// Only form submissions change state, and they redirect back to the page.
func TestTaskForms(t *testing.T) {
	f := &fake{state: "awaiting_approval"}
	h := open(f, nil)
	for do := range actions {
		if w := ask(h, "GET", Prefix+"tasks/"+id+"/"+do+"?by=ann&reason=x", nil); w.Code != http.StatusNotFound && w.Code != http.StatusMethodNotAllowed {
			t.Errorf("GET %s: %d", do, w.Code)
		}
	}
	if len(f.did) > 0 {
		t.Fatalf("GET did %q", f.did)
	}
	w := ask(h, "POST", Prefix+"tasks/"+id+"/approve", url.Values{"by": {"ann"}, "reason": {"looked"}, "request_digest": {"d1"}}, "Referer", "http://example.com/ui/?x=1")
	if w.Code != http.StatusSeeOther || w.Header().Get("Location") != "/ui/?x=1" || len(f.did) != 1 || f.did[0] != "approve "+id+" by ann (ann) d1: looked" {
		t.Errorf("%d to %q, did %q", w.Code, w.Header().Get("Location"), f.did)
	}
	w = ask(h, "POST", Prefix+"tasks/"+id+"/reject", url.Values{"by": {"ann"}})
	if page := w.Body.String(); w.Code != 404 || !strings.Contains(page, `role="alert"`) || !strings.Contains(page, `value="d1"`) {
		t.Errorf("a refusal is %d without the task as it is: %.200s", w.Code, page)
	}
}

// Forms also change objects other than tasks, identified by the name in the form.
func TestNonTaskForms(t *testing.T) {
	f := &fake{state: "running"}
	h := open(f, nil)
	for _, c := range []struct {
		path string
		form url.Values
		to   string
		did  string
	}{
		{"reservations/r1/release", url.Values{"by": {"ann"}, "reason": {"gone"}}, "/ui/x", "release r1 by ann: gone"},
		{"nodes/n1/drain", url.Values{"by": {"ann"}}, "/ui/x", "drain n1 by ann"},
		{"sessions/s%2F1/rollback", url.Values{"by": {"ann"}, "fleet_id": {"f"}, "skip_irreversible": {"true"}}, "/ui/tasks/" + id, "undo s/1 of f by ann, skip true"},
	} {
		f.did = nil
		if w := ask(h, "GET", Prefix+c.path, nil); w.Code != 404 && w.Code != 405 {
			t.Errorf("GET %s: %d", c.path, w.Code)
		}
		w := ask(h, "POST", Prefix+c.path, c.form, "Referer", "http://example.com/ui/x")
		if w.Code != http.StatusSeeOther || w.Header().Get("Location") != c.to || len(f.did) != 1 || f.did[0] != c.did {
			t.Errorf("%s: %d to %q, did %q", c.path, w.Code, w.Header().Get("Location"), f.did)
		}
	}
}

// A visitor without a token signs in and is redirected back. The cookie is scoped to the console.
// Roles determine which actions are shown and allowed.
func TestSigningIn(t *testing.T) {
	f := &fake{state: "awaiting_approval"}
	h := open(f, door{"right", api.RoleViewer})
	w := ask(h, "GET", "/ui/tasks?state=all&can=a:b", nil)
	if w.Code != 401 || !strings.Contains(w.Body.String(), `name="back" value="/ui/tasks?state=all&amp;can=a:b"`) {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	if w := ask(h, "GET", "/ui/", nil, "Sec-Fetch-Site", "cross-site"); !strings.Contains(w.Body.String(), `http-equiv="refresh"`) {
		t.Errorf("a link on another site: %s", w.Body)
	}
	if w := ask(h, "POST", "/ui/signin", url.Values{"token": {"wrong"}, "back": {"/ui/agents"}}); w.Code != 401 || w.Header().Get("Set-Cookie") != "" || !strings.Contains(w.Body.String(), `value="/ui/agents"`) {
		t.Errorf("a wrong token: %d %q", w.Code, w.Header())
	}
	for back, want := range map[string]string{"/ui/agents?x=1": "/ui/agents?x=1", "//evil.example/ui/": "/ui/", "https://evil.example/": "/ui/", "/ui/signout": "/ui/", "/ui/\\evil": "/ui/"} {
		w = ask(h, "POST", "/ui/signin", url.Values{"token": {" right\n"}, "back": {back}}, "X-Forwarded-Proto", "https")
		if to := w.Header().Get("Location"); w.Code != 303 || to != want {
			t.Errorf("back to %q: %d %q", back, w.Code, to)
		}
	}
	c := w.Result().Cookies()[0]
	if c.Path != "/ui/" || !c.HttpOnly || !c.Secure || c.SameSite != http.SameSiteStrictMode {
		t.Errorf("cookie %+v", c)
	}
	page := ask(h, "GET", "/ui/tasks/"+id, nil, "Cookie", c.String()).Body.String()
	if strings.Contains(page, `/approve"`) || !strings.Contains(page, "role_missing") || !strings.Contains(page, "Sign ann out") {
		t.Errorf("a viewer sees: %s", page)
	}
	if w := ask(h, "POST", "/ui/tasks/"+id+"/approve", url.Values{"by": {"bob"}}, "Cookie", c.String()); w.Code != 403 || len(f.did) > 0 {
		t.Errorf("a viewer approves: %d, %q", w.Code, f.did)
	}
	h = open(f, door{"right", api.RoleApprover})
	if w := ask(h, "POST", "/ui/tasks/"+id+"/approve", url.Values{"by": {"bob"}}, "Cookie", c.String()); w.Code != 303 || len(f.did) != 1 || !strings.Contains(f.did[0], "by ann (ann)") {
		t.Errorf("an approver: %d, %q", w.Code, f.did)
	}
}

// A value in a copyable command is quoted as one shell word.
func TestCopiedCommands(t *testing.T) {
	if got, want := shell("a:b'; rm -r ~ #\n\x1b"), `'a:b'\''; rm -r ~ #␊␛'`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Errors are shown as full sentences without altering field names.
func TestWholeSentences(t *testing.T) {
	for text, want := range map[string]string{"": "", "no shard leads": "No shard leads.", "last=5 is too much": "last=5 is too much.", "skip_it does": "skip_it does.", "quorate status tells": "quorate status tells.", "Why?": "Why?", "t000 is gone…": "t000 is gone…"} {
		if got := whole(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

// A node cannot be drained if no other node can take its replicas, and the page says why.
func TestNothingToDrainTo(t *testing.T) {
	for _, c := range []struct {
		members int
		full    bool
	}{{3, true}, {4, false}} {
		if (ledgerPage{Replicas: 3, Members: c.members}).Full() != c.full {
			t.Errorf("%d nodes for 3 replicas", c.members)
		}
	}
}

// The script and stylesheet stay small.
func TestAssets(t *testing.T) {
	h, size := open(&fake{}, door{}), 0
	for _, name := range []string{"console.css", "console.js"} {
		w := ask(h, "GET", Prefix+name, nil)
		if size += w.Body.Len(); w.Code != 200 || strings.Contains(w.Body.String(), "http://") || strings.Contains(w.Body.String(), "https://") {
			t.Errorf("%s: %d, or it asks elsewhere", name, w.Code)
		}
	}
	if size > 60_000 {
		t.Errorf("%d bytes", size)
	}
}
