//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// behindProxy returns a program whose requests pass through intercept, and its client.
func behindProxy(c *nodetest.Cluster, intercept func(w http.ResponseWriter, r *http.Request, node http.Handler)) (*program, *client.Client) {
	target, err := url.Parse(c.Nodes[0].URL)
	must(c.T(), err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = c.NewHost().HTTP().Transport
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	address, _ := c.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { intercept(w, r, proxy) }))
	cl := c.Client(client.Config{URLs: []string{address}, OnlyURLs: true, Patience: 10 * time.Second})
	app, err := durable.New(durable.Config{Client: cl, Strict: true})
	must(c.T(), err)
	return &program{App: app, c: c}, cl
}

func TestSubmitManyReturnsOneOutcomePerInput(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var requests atomic.Int32
		p, _ := behindProxy(c, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			requests.Add(1)
			node.ServeHTTP(w, r)
		})
		inputs := []any{math.NaN(), strings.Repeat("x", 4<<20)} // the second fills a request
		for i := range api.MaxBatch + 1 {
			inputs = append(inputs, i)
		}
		job := durable.Remote[any, any](p.App, "job:x")
		key := durable.KeyBy(func(in any) string { return fmt.Sprintf("%.9s", fmt.Sprint(in)) })
		first := job.SubmitMany(t.Context(), inputs, key)
		if got := requests.Load(); got != 3 {
			t.Errorf("got %d requests, want 3", got)
		}
		for i, again := range job.SubmitMany(t.Context(), inputs, key) {
			if invalid := i < 2; (again.Err != nil) != invalid || (first[i].Handle == nil) != invalid {
				t.Fatalf("input %d: got %v and %v, want only the first two to fail", i, first[i].Err, again.Err)
			}
			if again.Err == nil && again.Handle.ID != first[i].Handle.ID {
				t.Fatalf("input %d: got the task %s, want %s again", i, again.Handle.ID, first[i].Handle.ID)
			}
		}
		if got := string(c.Task(first[9].Handle.ID).Input); got != "7" {
			t.Errorf("handle 9 has the input %s, want 7", got)
		}
		if err := job.SubmitMany(t.Context(), []any{1, 2}, durable.Key("k"))[0].Err; !strings.Contains(fmt.Sprint(err), "KeyBy") {
			t.Errorf("a shared key: got %v, want advice to use KeyBy", err)
		}
	})
}

func TestSubmitManySurvivesASizeLimitAndALostResponse(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var lost, down atomic.Bool
		p, _ := behindProxy(c, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			switch {
			case r.ContentLength > 500:
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			case !lost.Swap(true) || down.Load():
				node.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			default:
				node.ServeHTTP(w, r)
			}
		})
		job := durable.Remote[int, any](p.App, "job:x")
		for _, s := range job.SubmitMany(t.Context(), make([]int, 20)) {
			must(t, s.Err)
		}
		down.Store(true)
		unanswered := job.SubmitMany(t.Context(), make([]int, 20))
		down.Store(false)
		for _, s := range unanswered {
			if !errors.Is(s.Err, client.ErrNoAnswer) {
				t.Fatalf("during the outage: got %v, want ErrNoAnswer", s.Err)
			}
			must(t, nodetest.Err(job.Submit(t.Context(), 0, durable.Key(s.Key))))
		}
		page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{})
		if len(page.Tasks) != 40 {
			t.Errorf("got %d tasks (%v), want 40", len(page.Tasks), err)
		}
	})
}

func TestWorkersRenewTheirLeasesTogether(t *testing.T) {
	for _, worker := range []string{"durable", "session"} {
		for _, oldNode := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, old node %t", worker, oldNode), func(t *testing.T) {
				nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) { testRenewals(t, c, worker, oldNode) })
			})
		}
	}
}

func testRenewals(t *testing.T, c *nodetest.Cluster, worker string, oldNode bool) {
	const leases = 6
	var renewals atomic.Int32
	p, cl := behindProxy(c, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/renew") {
			renewals.Add(1)
		}
		if oldNode && r.URL.Path == "/v1/leases/renew" {
			r.URL.Path = "/v1/absent"
		}
		node.ServeHTTP(w, r)
	})
	stopped := make(chan struct{}, 2*leases)
	handler := func(ctx context.Context) (any, error) {
		<-ctx.Done()
		stopped <- struct{}{}
		return nil, ctx.Err()
	}
	if worker == "durable" {
		p.job(handler)
		defer p.start("")()
	} else {
		c.StartWorker(cl, client.WorkConfig{Manifest: nodetest.Manifest("a", leases, "job:x"), Concurrency: leases, Abort: t.Context().Done(),
			Handler: func(ctx context.Context, _ *client.Task) (any, error) { return handler(ctx) }})
	}
	var id string
	for range leases {
		id = c.Submit(api.TaskSpec{Action: "job", Target: "x", LeaseSeconds: 3})
		c.AwaitState(id, "running")
		c.Advance(170 * time.Millisecond)
	}
	c.Advance(3 * time.Second)
	renewals.Store(0)
	c.Advance(10 * time.Second)
	if got := renewals.Load(); !oldNode && (got < 9 || got > 11) {
		t.Errorf("got %d renewal requests in 10 intervals, want one each", got)
	}
	must(t, nodetest.Err(c.Admin.Cancel(t.Context(), id, "")))
	c.Advance(2 * time.Second)
	if len(stopped) != 1 {
		t.Errorf("%d handlers have stopped, want only that of the cancelled task", len(stopped))
	}
}
