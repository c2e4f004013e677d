//go:build integration

package clustertest_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func onSecureShards(t *testing.T, test func(*testing.T, *nodetest.Cluster)) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, test)
}

// newTicket requests a ticket without saving it.
func (h holder) newTicket(name string) (api.Callback, error) {
	return h.cl.CreateCallback(h.c.T().Context(), h.TaskID, api.CallbackRequest{AgentID: h.agent, Epoch: h.Epoch, Name: name})
}

// openCallback saves a new ticket, and returns the saved one. Its URL has no host.
func (h holder) openCallback(name string) (saved api.SavedCallback) {
	t := h.c.T()
	t.Helper()
	fresh := must(json.Marshal(must(h.newTicket(name))(t).Saved("")))(t)
	if err := json.Unmarshal(h.save(value(name+api.CallbackStepSuffix, string(fresh)))[0].Value, &saved); err != nil {
		t.Fatal(err)
	}
	return saved
}

// received returns the values of a callback's signals, in order.
func (h holder) received(cb api.SavedCallback) string {
	var values []string
	all := h.steps()
	for n := 1; all[fmt.Sprint(cb.Signal, "#", n)].Value != nil; n++ {
		values = append(values, string(all[fmt.Sprint(cb.Signal, "#", n)].Value))
	}
	return strings.Join(values, " ")
}

func waitFor(cb api.SavedCallback, n int) api.StepRequest {
	return api.StepRequest{Name: fmt.Sprint(cb.Signal, "#", n), Signal: true}
}

// callBack posts a body without a token, and returns the status and any error code.
func callBack(n *nodetest.Node, url, body string, header ...string) string {
	status, response := n.Fetch("POST", url, "", body, header...)
	var e api.Error
	_ = json.Unmarshal([]byte(response), &e) // a success has no body
	return strings.TrimSpace(fmt.Sprint(status, " ", e.Code))
}

// withTicketBytes returns the URL of a callback whose decoded ticket was edited.
func withTicketBytes(t *testing.T, cb api.SavedCallback, edit func([]byte) []byte) string {
	b := must(base64.RawURLEncoding.DecodeString(strings.TrimPrefix(cb.Ticket, api.CallbackTicketPrefix)))(t)
	return api.Callback{Ticket: api.CallbackTicketPrefix + base64.RawURLEncoding.EncodeToString(edit(b))}.Saved("").URL
}

func withTaskID(t *testing.T, cb api.SavedCallback, id ledger.TaskID) string {
	return withTicketBytes(t, cb, func(b []byte) []byte { return append(id[:], b[len(id):]...) })
}

func TestCallbackBodiesBecomeSignals(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		cb := h.openCallback("videos/0/encode")
		gateway := c.StartNode()
		c.Eventually("the gateway to be ready", func() error { return nodetest.Err(c.ClientOf(gateway).Task(t.Context(), h.TaskID, 0)) })
		for _, n := range []*nodetest.Node{gateway, c.Nodes[0], c.Nodes[1]} { // the later nodes get repetitions
			for _, x := range []struct{ contentType, body, want string }{
				{"application/json", ``, "200"},
				{"application/json; charset=utf-8", `{"a": 1}`, "200"},
				{"application/cloudevents+json", `[2]`, "200"},
				{"application/x-www-form-urlencoded", `status=prêt`, "200"},
				{"", `{"a":1}`, "200"},
				{"application/json", `{"a":`, "400 invalid_callback"},
				{"text/plain", "\xff", "400 invalid_callback"},
				{"text/plain", strings.Repeat(`"`, api.MaxCallbackBytes/2), "413 payload_too_large"},
			} {
				got := callBack(n, cb.URL+"&attempt=2", x.body, "Content-Type", x.contentType, "Authorization", "Bearer wrong", "Cookie", "a=b", "Origin", "provider.example")
				expect(t, fmt.Sprintf("%s: the response to %.20q as %s", n.ID, x.body, x.contentType), got, x.want)
			}
			for _, method := range []string{"GET", "HEAD"} {
				status, body := n.Fetch(method, cb.URL, "", "")
				expect(t, method, fmt.Sprint(status, body), "200")
			}
		}
		expect(t, "the signals", h.received(cb), `null {"a":1} [2] "status=prêt" "{\"a\":1}"`)
		largest := strings.Repeat("1", api.MaxCallbackBytes-2)
		expect(t, "the largest body", callBack(gateway, cb.URL, `"`+largest+`"`), "200")
		expect(t, "one byte more", callBack(c.Nodes[0], cb.URL, `"1`+largest+`"`), "413 payload_too_large")

		h.complete("1")
		expect(t, "a repetition after the end", callBack(gateway, cb.URL, `[2]`), "200")
		expect(t, "a new body after the end", callBack(gateway, cb.URL, `[3]`), "409 task_finished")
	})
}

// watchedBody records whether the transport has read it.
type watchedBody struct{ read atomic.Bool }

func (b *watchedBody) Read([]byte) (int, error) {
	b.read.Store(true)
	return 0, io.EOF
}

func TestCallbackWithWrongTicket(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		cb := h.openCallback("encode")
		id := must(ledger.ParseTaskID(h.TaskID))(t)
		fork := must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{}))(t)
		before := h.names()
		_, want := c.Nodes[0].Fetch("POST", api.CallbackPath, "", "1")
		for name, url := range map[string]string{
			"malformed":       cb.URL[:len(cb.URL)-30],
			"not saved":       must(h.newTicket("encode"))(t).Saved("").URL,
			"no step":         must(h.newTicket("other"))(t).Saved("").URL,
			"another secret":  withTicketBytes(t, cb, func(b []byte) []byte { b[40] ^= 1; return b }),
			"a fork":          withTaskID(t, cb, must(ledger.ParseTaskID(fork.TaskID))(t)),
			"no task":         withTaskID(t, cb, ledger.NewTaskID(id.Shard(), 1, 1)),
			"no shard":        withTaskID(t, cb, ledger.NewTaskID(9, 1, 1)),
			"a control shard": withTaskID(t, cb, ledger.NewTaskID(0, 1, 1)),
		} {
			for _, n := range c.Nodes {
				if status, body := n.Fetch("POST", url, c.AdminToken, "1"); status != 404 || body != want || !strings.Contains(body, "callback_not_found") {
					t.Errorf("%s on %s: %d %s, want 404 %s", name, n.ID, status, body, want)
				}
			}
		}
		expect(t, "the steps", h.names(), before)

		for url, wantRead := range map[string]bool{cb.URL + "A": false, cb.URL: true} {
			body := new(watchedBody)
			request := must(http.NewRequestWithContext(t.Context(), "POST", c.Nodes[0].URL+url, body))(t)
			request.Header.Set("Expect", "100-continue")
			request.Header.Set(api.NodesHeader, "?")
			request.TransferEncoding = []string{"chunked"}
			transport := c.NewHost().HTTP().Transport.(*http.Transport)
			transport.ExpectContinueTimeout = time.Minute
			response := must(transport.RoundTrip(request))(t)
			response.Body.Close()
			expect(t, "whether the node asked for the body with "+response.Status, body.read.Load(), wantRead)
			expect(t, "the nodes' addresses", response.Header.Get(api.NodesHeader), "")
		}
		c.ExpectCode("", nodetest.Err(h.newTicket(strings.Repeat("n", api.MaxCallbackNameBytes))))
		c.ExpectCode("invalid_step", nodetest.Err(h.newTicket(strings.Repeat("n", api.MaxCallbackNameBytes+1))))
	})
}

func TestCallbackLimitsUnreadSignals(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, n := start(c), c.Nodes[0]
		var last api.SavedCallback
		for k := range api.MaxUnreadSignals / api.MaxUnreadCallbacks {
			last = h.openCallback(fmt.Sprint(k, strings.Repeat("n", api.MaxCallbackNameBytes-1)))
			for i := range api.MaxUnreadCallbacks {
				expect(t, "a call below the limit", callBack(n, last.URL, fmt.Sprint(i)), "200")
			}
			expect(t, "a call above the limit", callBack(n, last.URL, "-1"), "429 callback_busy")
			expect(t, "a repetition at the limit", callBack(n, last.URL, "0"), "200")
		}
		expect(t, "a call above the task's limit", callBack(n, h.openCallback("more").URL, "0"), "429 callback_busy")
		h.save(waitFor(last, 1))
		expect(t, "a call after a read", callBack(n, last.URL, "-1"), "200")
	})
}

func TestCallbackNeverAnswersAQuestion(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		cb := h.openCallback("encode")
		h.save(api.StepRequest{Name: cb.Signal, Question: &api.Question{Text: "Approve?"}})
		expect(t, "the response", callBack(c.Nodes[0], cb.URL, "true"), "400 invalid_callback")
		expect(t, "the question", h.steps()[cb.Signal].State, api.StepOpen)
	})
}

func TestCallbackOnALaggingNode(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		early := h.openCallback("early")
		c.Advance(time.Second)
		lagging := c.Follower(c.ShardOf(h.TaskID))
		for _, n := range c.Running(lagging) {
			c.Cut(lagging.Host, n.Host)
		}
		c.Advance(15 * time.Second)
		h.cl = c.ClientOf(c.Running(lagging)...)
		late := h.openCallback("late")
		expect(t, "a ticket that the node lacks", callBack(lagging, late.URL, "1"), "503 callback_unavailable")
		expect(t, "a call that it cannot commit", callBack(lagging, early.URL, "1"), "503 callback_unavailable")
		c.Heal()
		c.AwaitReady()
		for _, cb := range []api.SavedCallback{early, late} {
			expect(t, "the repetition", callBack(lagging, cb.URL, "1"), "200")
		}
		c.Leader(c.ShardOf(h.TaskID)).Kill()
		h.cl = c.Admin
		expect(t, "the signals after the leader's crash", h.received(early)+" "+h.received(late), "1 1")
	})
}

func TestCallbackSurvivesRotationAndRestore(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		worker, token := c.Nodes[0].ClientAs(api.NewToken{Name: "worker", Roles: []string{api.RoleAdmin}})
		cb := holder{c, worker, h.agent, h.Lease}.openCallback("encode")
		c.ExpectCode("", c.Admin.RevokeToken(t.Context(), token.ID))
		c.RotateKey()
		expect(t, "a call after the rotation", callBack(c.Nodes[0], cb.URL, "1"), "200")
		backup := c.Backup()
		expect(t, "a call after the backup", callBack(c.Nodes[0], cb.URL, "2"), "200")
		c.Restore(node.RestoreConfig{Backup: backup})
		expect(t, "a call after the restore", callBack(c.Nodes[0], cb.URL, "3"), "200")
		h.cl = c.Admin
		expect(t, "the signals", h.received(cb), "1 3")
		h.cancel()
		expect(t, "a call after the cancellation", callBack(c.Nodes[0], cb.URL, "4"), "409 task_finished")
	})
}

func TestCallbackEndsWithAContinuation(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		old := h.openCallback("encode")
		expect(t, "the calls", callBack(c.Nodes[0], old.URL, "1")+callBack(c.Nodes[0], old.URL, "2"), "200200")
		h.save(waitFor(old, 1))
		must(h.signal("other", "3", ""))(t)
		must(h.cl.Continue(t.Context(), h.TaskID, api.ContinueRequest{AgentID: h.agent, Epoch: h.Epoch}))(t)
		h.Lease = c.Lease(h.agent)
		expect(t, "the steps", h.names(), "other#1")
		distinct(t, old.Signal, h.openCallback("encode").Signal)
		expect(t, "the old URL", callBack(c.Nodes[0], old.URL, "1"), "404 callback_not_found")
		h.complete("1")
		expect(t, "the unread signals", c.Task(h.TaskID).UnreadSignals, 1)
		c.VerifyLedgers()
	})
}

func TestCallbackKeepsItsSecret(t *testing.T) {
	debug := func(cfg *node.Config) { cfg.Logger = slog.New(everyLevel{cfg.Logger.Handler()}) }
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true, Config: debug}, func(t *testing.T, c *nodetest.Cluster) {
		h, n := start(c), c.Nodes[0]
		cb := h.openCallback("encode")
		echo := string(must(json.Marshal(cb.URL))(t))
		h.save(value("encode", "null"), waitFor(cb, 1))
		h.suspend(1, waitFor(cb, 1).Name)
		for path, want := range map[string]string{"/v1/tasks/" + h.TaskID + "/why": `a call of callback \"encode\"`, "/ui/tasks/" + h.TaskID: "callback encode"} {
			if _, body := n.Fetch("GET", path, c.AdminToken, ""); !strings.Contains(body, want) || strings.Contains(body, api.CallbackTicketPrefix) {
				t.Errorf("%s lacks %q, or has the ticket: %s", path, want, body)
			}
		}
		expect(t, "the calls", callBack(n, cb.URL, echo)+" "+callBack(n, cb.URL+"A", echo), "200 404 callback_not_found")
		h.Lease = c.Lease(h.agent)
		h.save(api.StepRequest{Name: "notify", Error: "rejected " + cb.URL})
		h.fail("rejected " + cb.URL)
		_, stream := n.Fetch("GET", "/v1/tasks/"+h.TaskID+"/stream?ticket="+must(c.Admin.Ticket(t.Context(), h.TaskID, api.TicketRequest{}))(t).Ticket, "", "")
		_, audit := n.Fetch("GET", "/v1/audit/export", c.AdminToken, "")
		for name, x := range map[string]struct{ text, proof string }{
			"the stream": {stream, "rejected"}, "the audit log": {audit, cb.Signal}, "the log": {c.Log(), api.CallbackPath},
		} {
			if !strings.Contains(x.text, x.proof) || strings.Contains(x.text, api.CallbackTicketPrefix) {
				t.Errorf("%s lacks %q, or has the ticket: %.3000s", name, x.proof, x.text)
			}
		}
	})
}

func TestCallbackLookalikesStayAsTheyAre(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, n := start(c), c.Nodes[0]
		cb := h.openCallback("videos/0/encode")
		signal := api.StepRequest{Name: "deploy@0123456789abcdef#1", Signal: true}
		batchID := api.CallbackTicketPrefix + strings.Repeat("0123456789abcdef", 8)
		h.save(value("batch", `"`+batchID+`"`), value("echo", `"`+batchID+"-"+cb.Ticket+`"`), signal, waitFor(cb, 1))
		h.suspend(1, signal.Name, waitFor(cb, 1).Name)
		for _, path := range []string{"/v1/tasks/" + h.TaskID + "/why", "/ui/tasks/" + h.TaskID} {
			_, body := n.Fetch("GET", path, c.AdminToken, "")
			body = strings.ReplaceAll(body, `\"`, "")
			expect(t, path+" names the callback", strings.Contains(body, "callback videos/0/encode"), true)
			expect(t, path+" calls the signal a callback", strings.Contains(body, "callback deploy"), false)
		}
		h.cancel()
		_, stream := n.Fetch("GET", "/v1/tasks/"+h.TaskID+"/stream?ticket="+must(c.Admin.Ticket(t.Context(), h.TaskID, api.TicketRequest{}))(t).Ticket, "", "")
		for _, want := range []string{`"` + batchID + `"`, `"` + batchID + `-[redacted]"`} {
			expect(t, "the stream has "+want, strings.Contains(stream, want), true)
		}
	})
}

// everyLevel is a log handler that also receives debug records.
type everyLevel struct{ slog.Handler }

func (everyLevel) Enabled(context.Context, slog.Level) bool { return true }

func (h everyLevel) WithAttrs(attrs []slog.Attr) slog.Handler {
	return everyLevel{h.Handler.WithAttrs(attrs)}
}

func TestCallbackNeedsFormat9(t *testing.T) {
	held := func(string) uint8 { return ledger.Format8 }
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true, MaxFormat: held}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		_, body := c.Nodes[0].Fetch("POST", "/v1/tasks/"+h.TaskID+"/callbacks", c.AdminToken, fmt.Sprintf(`{"agent_id":"a","epoch":%d,"name":"encode"}`, h.Epoch))
		if !strings.Contains(body, "upgrade_not_finished") {
			t.Errorf("the response is %s, want upgrade_not_finished", body)
		}
		expect(t, "a call", callBack(c.Nodes[0], api.CallbackPath+"?ticket=qcb_x", "1"), "404 callback_not_found")
		h.save(value("a", "1"))
		must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{FromStep: "a"}))(t)
	})
}

func TestCallbackFloodSlowsOnlyItsSender(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		const senders, seconds, wrongPerSecond = 32, 2, 320
		h, n := start(c), c.Nodes[0]
		cb := h.openCallback("encode")
		wrong := withTicketBytes(t, cb, func(b []byte) []byte { b[40] ^= 1; return b })
		flooder, end := c.NewHost().HTTP(), time.Now().Add(seconds*time.Second)
		post := func(from *http.Client, url string) (status int, took time.Duration) {
			began := time.Now()
			response, err := from.Post(n.URL+url, "", nil)
			if err != nil {
				return 0, 0
			}
			defer response.Body.Close()
			_, _ = io.Copy(io.Discard, response.Body)
			return response.StatusCode, time.Since(began)
		}
		var refused atomic.Int64
		for range senders {
			c.Go(func(context.Context) {
				for time.Now().Before(end) && refused.Load() < 10*seconds*wrongPerSecond {
					if status, _ := post(flooder, wrong); status != http.StatusNotFound {
						t.Errorf("a wrong ticket gets %d, want 404", status)
						return
					}
					refused.Add(1)
				}
			})
		}
		c.Advance(time.Second)
		if status, took := post(flooder, cb.URL); status != http.StatusOK || took > 50*time.Millisecond {
			t.Errorf("a valid call from the flood's host gets %d after %v, want 200 without waiting", status, took)
		}
		if status, took := post(c.NewHost().HTTP(), wrong); status != http.StatusNotFound || took > 50*time.Millisecond {
			t.Errorf("another host's check gets %d after %v, want 404 without waiting", status, took)
		}
		c.Advance(seconds * time.Second)
		if got := refused.Load(); got < wrongPerSecond || got > seconds*wrongPerSecond+senders {
			t.Errorf("the node checked %d wrong tickets in %d s, want about %d a second", got, seconds, wrongPerSecond)
		}
	})
}
