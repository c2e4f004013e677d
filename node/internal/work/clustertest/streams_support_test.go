//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// streamHolder is an agent with a leased task.
type streamHolder struct {
	*nodetest.Cluster
	t     *testing.T
	id    string
	lease api.Lease
	sent  map[string]string // by step
	run   int
}

func hold(c *nodetest.Cluster) *streamHolder {
	c.Register("a", "write:it")
	id := c.Submit(api.TaskSpec{Action: "write", Target: "it", LeaseSeconds: 3600})
	return &streamHolder{Cluster: c, t: c.T(), id: id, lease: c.Lease("a"), sent: map[string]string{}}
}

// awaitThreeReplicas waits until a new cluster has dropped its surplus replicas and stopped moving leaders.
func awaitThreeReplicas(c *nodetest.Cluster) {
	c.Advance(time.Minute)
	c.AwaitPlacement()
	v, err := c.Admin.Cluster(c.T().Context())
	if err != nil || len(v.Shards[1].Voters) != 3 {
		c.T().Fatalf("%+v, %v", v.Shards, err)
	}
}

func (h *streamHolder) piece(step string, offset int, text string) api.LogPiece {
	return api.LogPiece{AgentID: "a", Epoch: h.lease.Epoch, Step: step, Run: h.run, Offset: int64(offset), Text: text}
}

// send streams text, and requires that the cluster has lost none of the earlier text.
func (h *streamHolder) send(step, text string) {
	h.t.Helper()
	kept, err := h.Admin.AppendLog(h.t.Context(), h.id, h.piece(step, len(h.sent[step]), text))
	if h.sent[step] += text; err != nil || kept.Next != int64(len(h.sent[step])) {
		h.t.Fatalf("next %d, want %d: %v", kept.Next, len(h.sent[step]), err)
	}
}

func (h *streamHolder) step(r api.StepRequest) {
	h.t.Helper()
	if _, err := h.Admin.SaveSteps(h.t.Context(), h.id, api.StepsRequest{AgentID: "a", Epoch: h.lease.Epoch, Steps: []api.StepRequest{r}}); err != nil {
		h.t.Fatal(err)
	}
}

func (h *streamHolder) save(step, text string) {
	h.t.Helper()
	value, _ := json.Marshal(text)
	h.step(api.StepRequest{Name: step, Value: value, Streamed: true})
}

func (h *streamHolder) settle(s api.Settlement) {
	h.t.Helper()
	if v := h.Settle("a", h.lease, s); v.Error != nil {
		h.t.Fatal(v.Error)
	}
}

func (h *streamHolder) complete() {
	h.t.Helper()
	h.settle(api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage("{\n\"ok\": true}")})
}

func (h *streamHolder) nextAttempt() {
	h.lease, h.sent, h.run = h.Lease("a"), map[string]string{}, 0
}

// reader follows a stream through the Go client.
type reader struct {
	t      *testing.T
	events chan api.StreamEvent
	err    error // valid when events is closed
	last   api.StreamEvent
	stop   context.CancelFunc
}

func (h *streamHolder) follow(cl *client.Client, after string) *reader {
	ctx, stop := context.WithCancel(h.t.Context())
	r := &reader{t: h.t, events: make(chan api.StreamEvent), stop: stop}
	h.Go(func(context.Context) {
		defer close(r.events)
		r.err = cl.Stream(ctx, h.id, after, func(e api.StreamEvent) error {
			select {
			case r.events <- e:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	return r
}

func (h *streamHolder) only(n *nodetest.Node) *client.Client {
	return h.Client(client.Config{URLs: []string{n.URL}, OnlyURLs: true})
}

// next returns the next event as "TYPE NAME TEXT", or the code with which the stream has ended.
func (r *reader) next() string {
	select {
	case e, ok := <-r.events:
		if !ok {
			return "closed " + nodetest.Code(r.err)
		} else if r.last = e; e.End != nil {
			return strings.TrimSpace(fmt.Sprintf("end %s %s%s", e.End.State, e.End.Result, e.End.Error))
		}
		return strings.TrimSuffix(e.Type+" "+e.Name+" "+e.Text, " ")
	case <-time.After(2 * time.Minute):
		return "silence"
	}
}

func (r *reader) expect(events ...string) {
	r.t.Helper()
	for _, want := range events {
		if got := r.next(); got != want {
			r.t.Fatalf("got %.200q, want %.200q", got, want)
		}
	}
}

// expectText requires that the next events are a step's text, however it is divided.
func (r *reader) expectText(step, want string) {
	r.t.Helper()
	for want != "" {
		got, ok := r.next(), false
		if want, ok = strings.CutPrefix(want, r.last.Text); !ok || !strings.HasPrefix(got, "text "+step+" ") {
			r.t.Fatalf("got %.80q, want the text %.80q", got, want)
		}
	}
}

// open sends a request without a token. header alternates names and values.
func (h *streamHolder) open(method, url string, header ...string) *http.Response {
	h.t.Helper()
	req, err := http.NewRequestWithContext(h.t.Context(), method, url, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := h.HTTP("").Do(req)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { resp.Body.Close() })
	return resp
}
