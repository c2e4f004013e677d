//go:build e2e && unix

package restarts

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var restarts = flag.Int("restarts", 3, "number of kills, and of planned restarts")

const (
	submitInterval  = 20 * time.Millisecond
	tasksPerRestart = 300 // takes longer than a lease, so that the next restart cannot erase a lost one
	pollersPerNode  = 3
	leaseSeconds    = 4
	retryPause      = 50 * time.Millisecond
	// freezeTime lets grants reach a node that no longer reads them. A kill alone loses one only now and then.
	freezeTime = 150 * time.Millisecond
)

// fleet is a cluster under load.
type fleet struct {
	t         *testing.T
	cluster   *proc.Cluster
	client    *client.Client
	startsLog string        // the command of each "agent run" appends its task's ID
	submitted chan struct{} // receives after a submission, if someone waits

	mu       sync.Mutex // guards the following
	ids      []string
	received map[string]bool // by an HTTP worker
}

func TestRestartsFailNoUnstartedTask(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts real processes")
	}
	f := startFleet(t)
	var workers, submitter sync.WaitGroup
	defer workers.Wait()
	defer submitter.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, n := range f.cluster.Nodes() {
		url := n.URL()
		for i := range pollersPerNode {
			agent := fmt.Sprint("http-", n.ID, "-", i)
			_, err := f.client.Register(ctx, api.Manifest{AgentID: agent, Capabilities: []api.Capability{{Action: "run", Target: "http-" + n.ID}}})
			must(t, err)
			workers.Go(func() { f.poll(ctx, url, agent) })
		}
		_, err := f.cluster.Spawn("agent-"+n.ID, "agent", "run", "--api", url, "--id", "command-"+n.ID, "--can", "run:command-"+n.ID,
			"--max", "4", "--", "sh", "-c", `echo "$QUORATE_TASK_ID" >> "$0"`, f.startsLog)
		must(t, err)
	}
	load, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	submitter.Go(func() { f.submit(load) })
	for round := range 2 * *restarts {
		f.awaitSubmissions()
		f.restart(ctx, f.cluster.Nodes()[round%3], round%2 == 0)
	}
	f.awaitSubmissions()
	stopLoad()
	submitter.Wait()
	f.check(ctx)
}

func startFleet(t *testing.T) *fleet {
	binary, err := proc.Build(t.Context(), t.TempDir())
	must(t, err)
	cluster, err := proc.Start(t.Context(), proc.Config{Binary: binary, Shards: 1, Env: []string{"STATE_DIRECTORY=" + t.TempDir()}})
	must(t, err)
	t.Cleanup(cluster.Close)
	q, err := client.New(client.Config{URLs: cluster.URLs()})
	must(t, err)
	t.Cleanup(func() { q.Close() })
	return &fleet{t: t, cluster: cluster, client: q, startsLog: filepath.Join(t.TempDir(), "starts"),
		submitted: make(chan struct{}), received: map[string]bool{}}
}

func (f *fleet) restart(ctx context.Context, n *proc.Node, kill bool) {
	if kill {
		must(f.t, n.Process().Pause())
		time.Sleep(freezeTime) // the fault's duration
		n.Kill()
	} else {
		must(f.t, n.Stop(ctx))
	}
	must(f.t, n.Restart(ctx))
}

func (f *fleet) awaitSubmissions() {
	timeout := time.After(time.Minute)
	for range tasksPerRestart {
		select {
		case <-f.submitted:
		case <-timeout:
			f.t.Fatalf("fewer than %d submissions succeeded in a minute", tasksPerRestart)
		}
	}
}

// submit submits tasks at a fixed rate, so that a call that waits for a stopped node does not interrupt the load.
func (f *fleet) submit(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(submitInterval)
	defer tick.Stop()
	var targets []string // each node's workers have their own, because the leader would prefer its local ones
	for _, n := range f.cluster.Nodes() {
		targets = append(targets, "http-"+n.ID, "command-"+n.ID)
	}
	for i := 0; ctx.Err() == nil; i++ {
		<-tick.C
		spec := api.TaskSpec{Action: "run", Target: targets[i%len(targets)], IdempotencyKey: fmt.Sprint("task-", i),
			LeaseSeconds: leaseSeconds, RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
		calls.Go(func() {
			task, err := f.client.Submit(context.WithoutCancel(ctx), spec)
			if err != nil {
				f.t.Errorf("submitting %s: %v", spec.IdempotencyKey, err)
				return
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.ids = append(f.ids, task.TaskID)
			select {
			case f.submitted <- struct{}{}:
			default:
			}
		})
	}
}

// poll is a worker without an SDK, which knows one node.
func (f *fleet) poll(ctx context.Context, url, agent string) {
	for ctx.Err() == nil {
		var got api.Leases
		if post(ctx, url+"/v1/leases", api.LeaseRequest{AgentID: agent, WaitSeconds: 30}, &got) != http.StatusOK {
			time.Sleep(retryPause) // the worker's backoff
		}
		for _, l := range got.Tasks {
			f.mu.Lock()
			f.received[l.TaskID] = true
			f.mu.Unlock()
			for ctx.Err() == nil {
				status := post(ctx, url+"/v1/tasks/"+l.TaskID+"/complete", map[string]any{"agent_id": agent, "epoch": l.Epoch}, new(any))
				if status != 0 && status < http.StatusInternalServerError {
					break
				}
				time.Sleep(retryPause) // the worker's backoff
			}
		}
	}
}

// post returns the status of the response, or 0 if no complete response has arrived.
func post(ctx context.Context, url string, in, out any) int {
	body, err := json.Marshal(in)
	if err != nil {
		panic(err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		panic(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if json.NewDecoder(response.Body).Decode(out) != nil {
		return 0
	}
	return response.StatusCode
}

// check waits for every task, and requires that each has reached a worker.
func (f *fleet) check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var tasks []api.Task
	for _, id := range f.ids {
		task, err := f.client.Wait(ctx, id)
		if task.CompletedAt == nil {
			f.t.Fatalf("%s is %s (error %v), want it finished", id, task.State, err)
		}
		tasks = append(tasks, task)
	}
	starts, err := os.ReadFile(f.startsLog)
	must(f.t, err)
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range strings.FieldsSeq(string(starts)) {
		f.received[id] = true
	}
	states := map[string]int{}
	for _, task := range tasks {
		states[task.State]++
		if !f.received[task.TaskID] {
			f.t.Errorf("%s (run:%s) is %s with %q, but no worker has started it", task.TaskID, task.Target, task.State, task.LastError)
		}
	}
	f.t.Logf("tasks after %d kills and %[1]d planned restarts: %v", *restarts, states)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
