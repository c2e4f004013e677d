package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// ear is a mock webhook receiver.
type ear struct {
	*httptest.Server
	deaf atomic.Bool   // respond with 503
	more chan struct{} // capacity 1; signals a new event

	mu     sync.Mutex
	heard  []object
	header []http.Header
	body   []string
}

func listen(t testing.TB) *ear {
	e := &ear{more: make(chan struct{}, 1)}
	e.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil || e.deaf.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		var o object
		if json.Unmarshal(b, &o) != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.heard, e.header, e.body = append(e.heard, o), append(e.header, r.Header), append(e.body, string(b))
		select {
		case e.more <- struct{}{}:
		default:
		}
	}))
	t.Cleanup(e.Close)
	return e
}

// of returns the verbs of a task's events in order of arrival, without duplicates.
func (e *ear) of(task string) (list []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	seen := map[string]bool{}
	for _, o := range e.heard {
		if id := o.at("event_id"); o.at("task_id") == task && !seen[id] {
			seen[id] = true
			list = append(list, o.at("verb"))
		}
	}
	return list
}

// Events are delivered at least once, in order per task, despite a receiver outage and the loss of
// the sending node.
func TestWebhooks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	c.allKnown()
	ctx, e := t.Context(), listen(t)
	c.register(c.nodes[0], "w", "do:it")
	if _, err := c.nodes[0].PutWebhook(ctx, api.NewWebhook{Name: "ci", URL: e.URL, By: "ann"}); code(err) != "host_not_listed" {
		t.Fatalf("a private address that nobody has listed: %v", err)
	}
	if _, err := c.nodes[0].AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	var hook api.Webhook
	c.eventually("the host is listed at the second node", func() (err error) {
		hook, err = c.nodes[1].PutWebhook(ctx, api.NewWebhook{Name: "ci", URL: e.URL, Action: "do", Events: []string{"submit", "complete"}, By: "ann"})
		return err
	})
	if hook.Secret == "" || hook.Sealed {
		t.Errorf("%+v", hook)
	}
	if x, err := c.nodes[2].TestWebhook(ctx, "ci"); err != nil || !x.Delivered {
		t.Errorf("%+v %v", x, err)
	}
	do := func(n *Node) string {
		id := c.submit(n, api.TaskSpec{Action: "do", Target: "it"})
		if v := c.settle(n, "w", c.lease(n, "w", 20), "complete"); v.Error != nil {
			t.Fatal(v.Error)
		}
		return id
	}
	heard := func(id string) func() error {
		return func() error {
			if got := e.of(id); !slices.Equal(got, []string{"submit", "complete"}) {
				return fmt.Errorf("%s: %v", id, got)
			}
			return nil
		}
	}
	id := do(c.nodes[0])
	c.eventually("the events of a task", heard(id))
	e.checks(t, hook.Secret)

	e.deaf.Store(true)
	id = do(c.nodes[0])
	c.eventually("it is said that the address fails", func() error {
		list, err := c.nodes[0].Webhooks(ctx)
		if err == nil && (len(list.Webhooks) != 1 || list.Webhooks[0].Failing == nil || !strings.Contains(list.Webhooks[0].Error, "503")) {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
	tid, err := ledger.ParseTaskID(id)
	if err != nil {
		t.Fatal(err)
	}
	leader, _ := c.nodes[0].core.Load().Leaders.Of(tid.Shard())
	left := slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return n.id.RaftID == leader })
	if err := c.nodes[slices.IndexFunc(c.nodes, func(n *Node) bool { return n.id.RaftID == leader })].Close(); err != nil {
		t.Fatal(err)
	}
	e.deaf.Store(false)
	c.eventually("another node goes on", heard(id))

	if err := left[0].RemoveWebhook(ctx, "ci", "ann"); err != nil {
		t.Fatal(err)
	}
	if _, err := left[1].TestWebhook(ctx, "ci"); code(err) != "no_webhook" {
		t.Error(err)
	}
}

// checks verifies all signatures as documented.
func (e *ear) checks(t *testing.T, secret string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, h := range e.header {
		key := []byte(secret)
		if s, ok := strings.CutPrefix(secret, "whsec_"); ok {
			var err error
			if key, err = base64.StdEncoding.DecodeString(s); err != nil {
				t.Fatal(err)
			}
		}
		m := hmac.New(sha256.New, key)
		io.WriteString(m, h.Get("Webhook-Id")+"."+h.Get("Webhook-Timestamp")+"."+e.body[i])
		if want := "v1," + base64.StdEncoding.EncodeToString(m.Sum(nil)); h.Get("Webhook-Signature") != want || h.Get("Webhook-Id") != e.heard[i].at("event_id") {
			t.Errorf("event %d: %v, want %s", i, h, want)
		}
	}
}

// Invalid webhooks are rejected and change nothing.
func TestWebhookRefusals(t *testing.T) {
	t.Parallel()
	c, e := startGuarded(t, 1), listen(t)
	n, ctx := c.nodes[0], api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownToken})
	if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL}); code(err) != "host_not_listed" {
		t.Error(err)
	}
	if _, err := n.AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	for what, x := range map[string]struct {
		in   api.NewWebhook
		want string
	}{
		"no name":          {api.NewWebhook{URL: e.URL}, "invalid_webhook"},
		"a path as name":   {api.NewWebhook{Name: "a/b", URL: e.URL}, "invalid_webhook"},
		"no address":       {api.NewWebhook{Name: "x"}, "invalid_webhook"},
		"a short secret":   {api.NewWebhook{Name: "x", URL: e.URL, Secret: "short"}, "invalid_webhook"},
		"no base64":        {api.NewWebhook{Name: "x", URL: e.URL, Secret: "whsec_???????????????"}, "invalid_webhook"},
		"no such state":    {api.NewWebhook{Name: "x", URL: e.URL, States: []string{"done"}}, "unknown_state"},
		"no such event":    {api.NewWebhook{Name: "x", URL: e.URL, Events: []string{"completed"}}, "invalid_webhook"}, // the event is named complete
		"a nameless fleet": {api.NewWebhook{Name: "x", URL: e.URL, FleetID: "a\nb"}, "invalid_webhook"},
	} {
		if _, err := n.PutWebhook(ctx, x.in); code(err) != x.want {
			t.Errorf("%s: %v, want %s", what, err, x.want)
		}
	}
	for _, host := range []string{"", "*", "*.org", "*.127.0.0.1", "a b", e.URL, strings.TrimPrefix(e.URL, "http://")} {
		if _, err := n.AllowHost(ctx, host, "ann"); code(err) != "invalid_webhook" {
			t.Errorf("host %q: %v", host, err)
		}
	}
	e.leadsAway(t, n)
	list, err := n.Webhooks(ctx)
	if err != nil || len(list.Webhooks) > 0 || len(list.Hosts) != 1 {
		t.Errorf("%+v %v", list, err)
	}
	made, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL, Secret: "a secret of sixteen"})
	if err != nil || made.Secret != "" || !made.Sealed {
		t.Errorf("%+v %v", made, err)
	}
	if _, err := c.admin.RotateKey(ctx); err != nil { // the rotation must re-encrypt the secret
		t.Fatal(err)
	}
	c.throughRotation()
	if x, err := n.TestWebhook(ctx, "x"); err != nil || !x.Delivered {
		t.Errorf("%+v %v", x, err)
	}
	e.checks(t, "a secret of sixteen")
}

// leadsAway checks that a redirect to e is not followed.
func (e *ear) leadsAway(t *testing.T, n *Node) {
	ctx := api.WithCaller(t.Context(), api.Caller{Name: "ann", Known: api.KnownToken})
	away := httptest.NewServer(http.RedirectHandler(e.URL, http.StatusTemporaryRedirect))
	defer away.Close()
	if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "away", URL: away.URL, Action: "none"}); err != nil {
		t.Fatal(err)
	}
	if x, err := n.TestWebhook(ctx, "away"); err != nil || x.Delivered || x.Status != http.StatusTemporaryRedirect {
		t.Errorf("%+v %v", x, err)
	}
	if err := n.RemoveWebhook(ctx, "away", "ann"); err != nil {
		t.Error(err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.heard) > 0 {
		t.Errorf("a redirect was followed: %v", e.heard)
	}
}

// An A2A client receives push notifications for its task.
func TestPushNotifications(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	e := listen(t)
	bots, _ := c.as(0, api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
	_, theirs := c.as(0, api.NewToken{Name: "partner", Roles: []string{api.RoleSubmitter}})
	p := c.platform(0, theirs.Token)
	config := `"url":"` + e.URL + `/hook","token":"mine","authentication":{"scheme":"Bearer","credentials":"theirs"}`
	send := `{"message":{"messageId":"m1",` + said + `},"configuration":{"returnImmediately":true,"taskPushNotificationConfig":{` + config + `}}}`
	if x := p.call("SendMessage", send); x.at("error.data.0.metadata.code") != "host_not_listed" {
		t.Fatalf("%v", x)
	}
	if x := p.call("ListTasks", `{}`); x.at("totalSize") != "0" {
		t.Errorf("a refused message made a task: %v", x)
	}
	if _, err := c.nodes[0].AllowHost(t.Context(), "127.0.0.1", "ann"); err != nil {
		t.Fatal(err)
	}
	id := p.call("SendMessage", send).at("task.id")
	one := `{"taskId":"` + id + `","id":"default"}`
	if x := p.call("GetTaskPushNotificationConfig", one); id == "" || x.at("url") != e.URL+"/hook" || x.at("authentication.credentials") != "" {
		t.Errorf("%v", x)
	}
	second := p.call("CreateTaskPushNotificationConfig", `{"taskId":"`+id+`","id":"second",`+config+`}`)
	if x := p.call("ListTaskPushNotificationConfigs", `{"taskId":"`+id+`"}`); second.at("id") != "second" || x.at("configs.1.id") != "second" {
		t.Errorf("%v %v", second, x)
	}
	for range 2 {
		if x := p.call("DeleteTaskPushNotificationConfig", `{"taskId":"`+id+`","id":"second"}`); x.at("error.code") != "" {
			t.Errorf("%v", x)
		}
	}
	c.register(c.nodes[0], "bot", "review:backend")
	got, err := bots.Lease(t.Context(), api.LeaseRequest{AgentID: "bot", WaitSeconds: 60})
	if err != nil || len(got.Tasks) != 1 {
		t.Fatal(got, err)
	}
	heard := func(state string) {
		c.eventually(state, func() error {
			e.mu.Lock()
			defer e.mu.Unlock()
			i := slices.IndexFunc(e.heard, func(o object) bool { return o.at("task.status.state") == state })
			if i < 0 || e.header[i].Get("X-A2A-Notification-Token") != "mine" || e.header[i].Get("Authorization") != "Bearer theirs" {
				return fmt.Errorf("%v %v", e.heard, e.header)
			}
			return nil
		})
	}
	heard("TASK_STATE_WORKING")
	if v := c.settle(c.nodes[0], "bot", got.Tasks[0], "complete"); v.Error != nil {
		t.Fatal(v.Error)
	}
	heard("TASK_STATE_COMPLETED")
	c.eventually("it is over", func() error {
		if x := p.call("GetTaskPushNotificationConfig", one); x.at("error.code") != "-32001" {
			return errors.New(mustJSON(t, x))
		}
		return nil
	})
}

// BenchmarkWebhook measures delivery from one node to a local receiver, with 500 tasks finishing at
// once.
func BenchmarkWebhook(b *testing.B) {
	n, e := benchNodes(b, 1)[0], listen(b)
	ctx := b.Context()
	if _, err := n.AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		b.Fatal(err)
	}
	if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL, Events: []string{"cancel"}}); err != nil {
		b.Fatal(err)
	}
	specs := make([]api.TaskSpec, 500)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "do", Target: "it", SessionID: "s"}
	}
	want := 0
	for b.Loop() {
		b.StopTimer()
		if _, err := n.Submit(ctx, specs, "ann"); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if _, err := n.CancelSession(ctx, "s", api.SessionCancel{By: "ann"}); err != nil {
			b.Fatal(err)
		}
		for want += len(specs); ; <-e.more {
			e.mu.Lock()
			heard := len(e.heard)
			e.mu.Unlock()
			if heard >= want {
				break
			}
		}
	}
	b.ReportMetric(float64(want)/b.Elapsed().Seconds(), "events/s")
}
