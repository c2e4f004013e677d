//go:build e2e

package applications

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var callbackRuns = flag.Int("callbacks", 1000, "runs of TestCallbacksThroughKills; with -short, at most 60")

const (
	shortCallbackRuns = 60
	runsPerRound      = 100 // each round kills one node, and up to one worker of each language
	providerBackoff   = 200 * time.Millisecond
)

// How the provider calls back. A job's number selects it.
const (
	callsEarly = iota // before it answers the request that starts the job
	callsTwice        // with every body
	callsLate         // after the task is suspended
	providerBehaviors
)

type providerEvent struct {
	Job    int    `json:"job"`
	Status string `json:"status"`
}

func eventsOf(job int) []providerEvent {
	return []providerEvent{{job, "ping"}, {job, "pending"}, {job, "done"}}
}

// A provider is a mock service that reports on each job to the job's URL. It repeats a call until that succeeds.
type provider struct {
	*testing.T
	cluster
	ctx      context.Context
	calls    sync.WaitGroup
	failures atomic.Int64

	mu      sync.Mutex
	tasks   map[int]string      // by job
	urls    map[int]string      // by job
	workers map[string]*process // by language
	doomed  map[string]bool     // the languages whose worker is killed when it next starts a job
	repeats int                 // requests for a job that has started
}

// TestCallbacksThroughKills runs one application in all languages at once, so its tasks move between them.
func TestCallbacksThroughKills(t *testing.T) {
	runs := *callbackRuns
	if testing.Short() {
		runs = min(runs, shortCallbackRuns)
	}
	programs := map[string][]string{}
	for language, build := range languages {
		programs[language] = build(t, checkout, "testdata/callbacks", "worker")["worker"]
	}
	p := &provider{T: t, cluster: startShardedCluster(t, currentBinary(t), 4), ctx: t.Context(),
		tasks: map[int]string{}, urls: map[int]string{}, workers: map[string]*process{}, doomed: map[string]bool{}}
	public := p.startProxy()
	t.Cleanup(p.calls.Wait)
	server := httptest.NewServer(http.HandlerFunc(p.startJob))
	t.Cleanup(server.Close)
	env := with(p.environment(t, "default"), "PROVIDER_URL="+server.URL, "QUORATE_PUBLIC_URL="+public)

	began := time.Now()
	workerKills, nodeKills := 0, 0
	for first := 0; first < runs; first += runsPerRound {
		last := min(first+runsPerRound, runs)
		p.submitJobs(first, (first+last)/2)
		workerKills += p.restartWorkers(programs, env)
		p.doomWorkers()
		p.submitJobs((first+last)/2, last)
		workerKills += p.awaitDoomedWorker(programs, env)
		node := p.Nodes()[nodeKills%len(p.Nodes())]
		node.Kill()
		nodeKills++
		must(t, node.Start())
		must(t, p.AwaitFormed(t.Context()))
	}
	p.spareWorkers()
	workerKills += p.restartWorkers(programs, env)
	for job := range runs {
		task := p.result(t, p.taskOf(job))
		equal(t, fmt.Sprint("unread signals of job ", job), task.UnreadSignals, 0)
		got := decode[[]providerEvent](t, task.Result)
		if !slices.Equal(got, eventsOf(job)) {
			t.Errorf("job %d has received %v, want %v", job, got, eventsOf(job))
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.repeats == 0 {
		t.Error("no interrupted function has run again")
	}
	t.Logf("%d runs in %.0f s: %d node kills, %d worker kills, %d repeated functions, %d failed calls",
		runs, time.Since(began).Seconds(), nodeKills, workerKills, p.repeats, p.failures.Load())
}

// startProxy returns the public URL. It exposes only the callback's path, and takes the nodes in turn, alive or not.
func (p *provider) startProxy() string {
	var next atomic.Int64
	nodes := p.URLs()
	transport := &http.Transport{TLSClientConfig: p.access.TLS.Clone(), MaxIdleConnsPerHost: runsPerRound}
	p.Cleanup(transport.CloseIdleConnections)
	routes := http.NewServeMux()
	routes.Handle("/v1/callback", &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			node, _ := url.Parse(nodes[int(next.Add(1))%len(nodes)]) // the harness has built it
			r.SetURL(node)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	server := httptest.NewServer(routes)
	p.Cleanup(server.Close)
	return server.URL
}

func (p *provider) submitJobs(first, end int) {
	var submitting sync.WaitGroup
	for job := first; job < end; job++ {
		submitting.Go(func() {
			verdict, err := p.admin.Submit(p.ctx, patient("encode", "video", job))
			if err != nil {
				p.Errorf("submitting job %d: %v", job, err)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.tasks[job] = verdict.TaskID
		})
	}
	submitting.Wait()
}

func (p *provider) taskOf(job int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tasks[job]
}

func (p *provider) doomWorkers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for language := range p.workers {
		p.doomed[language] = true
	}
}

func (p *provider) spareWorkers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.doomed)
}

// awaitDoomedWorker waits until a worker has been killed inside its function, and returns the number of restarts.
func (p *provider) awaitDoomedWorker(programs map[string][]string, env []string) (restarts int) {
	eventually(p.T, "a worker to be killed", func() bool {
		restarts = p.restartWorkers(programs, env)
		return restarts > 0 || p.hasStartedAll()
	})
	return restarts
}

func (p *provider) hasStartedAll() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.urls) == len(p.tasks)
}

// restartWorkers starts the workers that are not running. It returns how many had been killed.
func (p *provider) restartWorkers(programs map[string][]string, env []string) (killed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, language := range slices.Sorted(maps.Keys(programs)) {
		if worker := p.workers[language]; worker != nil {
			select {
			case <-worker.exited:
				killed++
			default:
				continue
			}
		}
		p.workers[language] = start(p.T, programs[language], env)
	}
	return killed
}

// startJob serves the workers. A repeated request starts nothing, and must have the job's first URL.
func (p *provider) startJob(_ http.ResponseWriter, r *http.Request) {
	in := read[struct {
		URL, Language string
		Job           int
	}](r)
	p.mu.Lock()
	first, isRepeated := p.urls[in.Job]
	p.urls[in.Job] = in.URL
	if isRepeated {
		p.repeats++
		equal(p.T, fmt.Sprint("the URL of job ", in.Job), in.URL, first)
	}
	if p.doomed[in.Language] {
		delete(p.doomed, in.Language)
		p.workers[in.Language].kill()
	}
	p.mu.Unlock()
	switch {
	case isRepeated:
	case in.Job%providerBehaviors == callsEarly:
		p.report(in.Job, in.URL)
	default:
		p.calls.Go(func() { p.report(in.Job, in.URL) })
	}
}

func (p *provider) report(job int, url string) {
	behavior := job % providerBehaviors
	for behavior == callsLate && !p.isSuspended(job) && p.backOff() {
	}
	for _, event := range eventsOf(job) {
		p.deliver(url, event)
		if behavior == callsTwice {
			p.deliver(url, event)
		}
	}
}

func (p *provider) isSuspended(job int) bool {
	id := p.taskOf(job)
	if id == "" {
		return false
	}
	task, err := p.admin.Task(p.ctx, id, 0)
	return err == nil && task.Suspended
}

// backOff returns false if the test has ended.
func (p *provider) backOff() bool {
	select {
	case <-p.ctx.Done():
		return false
	case <-time.After(providerBackoff):
		return true
	}
}

// deliver repeats a call after the failures that providers retry. Only a repeated last event may find the task finished.
func (p *provider) deliver(url string, event providerEvent) {
	for {
		status, body := p.post(url, event)
		isTemporary := status == 0 || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
		hasFinished := event.Status == "done" && bytes.Contains(body, []byte("task_finished"))
		if status == http.StatusOK || hasFinished {
			return
		}
		if !isTemporary {
			p.Errorf("the call with %v got status %d: %s", event, status, body)
			return
		}
		p.failures.Add(1)
		if !p.backOff() {
			return
		}
	}
}

// post returns the status 0 if there is no response.
func (p *provider) post(url string, event providerEvent) (status int, body []byte) {
	request, err := http.NewRequestWithContext(p.ctx, http.MethodPost, url, bytes.NewReader(encode(event)))
	if err != nil {
		return http.StatusBadRequest, []byte(err.Error())
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, nil
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err != nil {
		return 0, nil
	}
	return response.StatusCode, body
}
