package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// fleetClients holds what the agents and submitters need to reach a cluster.
type fleetClients struct {
	cluster *proc.Cluster
	login   qclient.Config
	limited bool
}

// newFleetQueue returns the cluster as a FleetQueue, over the configured transport.
func newFleetQueue(ctx context.Context, cfg FleetConfig, cluster *proc.Cluster) (FleetQueue, error) {
	login, err := cluster.Client(ctx, "bench", api.RoleAgent)
	login.Lines = cfg.Via == ViaLine
	c := fleetClients{cluster, login, cfg.Limited}
	if cfg.Via == ViaHTTP {
		return httpFleet{c}, err
	}
	return streamFleet{c}, err
}

func (c fleetClients) manifest(i int) api.Manifest {
	m := manifest(fmt.Sprint("fleet-", i+1), capability)
	if c.limited {
		m.MaxTasks = 1
	}
	return m
}

func fleetTask(key string, input []byte) api.TaskSpec {
	action, target, _ := api.SplitCapability(capability)
	return api.TaskSpec{Action: action, Target: target, IdempotencyKey: key, Input: input}
}

// clientsPerActor keeps the fleet below a node's limit on streams per caller name.
const clientsPerActor = 1000

// streamFleet uses the Go client.
type streamFleet struct{ fleetClients }

// dial returns a client for node i, modulo the number of nodes. It discovers the other nodes.
func (f streamFleet) dial(i int) (*qclient.Client, error) {
	cfg := f.login
	cfg.URLs, cfg.Actor = cfg.URLs[i%len(cfg.URLs):][:1], fmt.Sprint(cfg.Actor, "-", i/clientsPerActor)
	return qclient.New(cfg)
}

func (f streamFleet) Agent(ctx context.Context, i int, perform func(context.Context, []byte) []byte, completed func([]byte)) error {
	c, err := f.dial(i)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.WorkWith(ctx, qclient.WorkConfig{Manifest: f.manifest(i), Abort: ctx.Done(),
		Handler: func(ctx context.Context, t *qclient.Task) (any, error) {
			return json.RawMessage(perform(ctx, t.Input)), nil
		},
		Settled: func(list []api.Settlement) {
			for _, s := range list {
				completed(s.Result)
			}
		}})
}

func (f streamFleet) Submitter(_ context.Context, i int) (FleetSubmitter, error) {
	c, err := f.dial(i)
	if err != nil {
		return nil, err
	}
	s := c.Submitter()
	return singleSubmitter{s, func() { s.Close(); c.Close() }}, nil
}

// singleSubmitter submits batches of one task.
type singleSubmitter struct {
	batches batchSubmitter
	close   func()
}

func (s singleSubmitter) Submit(ctx context.Context, key string, input []byte) error {
	verdicts, err := s.batches.Submit(ctx, []api.TaskSpec{fleetTask(key, input)})
	if err == nil && verdicts[0].Error != nil {
		return verdicts[0].Error
	}
	return err
}

func (s singleSubmitter) Close() { s.close() }

// httpFleet uses JSON requests over HTTP/1.1, as a program without an SDK does.
type httpFleet struct{ fleetClients }

func (f httpFleet) dial(i int) *plainConn {
	c := newPlainConn(f.cluster, i)
	if f.login.TLS != nil {
		c.tls, c.header = f.login.TLS, "Authorization: Bearer "+f.login.Token+"\r\n"
	}
	return c
}

func (f httpFleet) Submitter(_ context.Context, i int) (FleetSubmitter, error) {
	c := f.dial(i)
	return singleSubmitter{c, c.close}, nil
}

// pollWait is the duration of an HTTP agent's long poll. It must be less than callTimeout.
const pollWait = 5 * time.Second

// completion is the body of a request that completes a task.
type completion struct {
	api.Claim
	Result json.RawMessage  `json:"result"`
	Next   *api.NextRequest `json:"next,omitempty"`
}

func (f httpFleet) Agent(ctx context.Context, i int, perform func(context.Context, []byte) []byte, completed func([]byte)) error {
	c, m := f.dial(i), f.manifest(i)
	defer c.close()
	post := func(path string, in, out any) error {
		return harness.Retry(ctx, drainWait, func() error { return c.post(ctx, path, in, out) })
	}
	err := post("/v1/agents/register", m, nil)
	var got api.Leases
	next := &api.NextRequest{} // it must not wait, because that would delay the acknowledgement being measured
	for err == nil && ctx.Err() == nil {
		if len(got.Tasks) == 0 {
			err = post("/v1/leases", api.LeaseRequest{AgentID: m.AgentID, Max: 1, WaitSeconds: pollWait.Seconds()}, &got)
			continue
		}
		t := got.Tasks[0]
		done := completion{Claim: api.Claim{AgentID: m.AgentID, Epoch: t.Epoch}, Result: perform(ctx, t.Input), Next: next}
		got.Tasks = nil
		err = harness.Retry(ctx, drainWait, func() error {
			var v api.SettleVerdict
			err := c.post(ctx, "/v1/tasks/"+t.TaskID+"/complete", done, &v)
			switch e, refused := errors.AsType[*api.Error](err); {
			case refused && e.Code == "unknown_field": // the node runs an older release
				next, done.Next = nil, nil
			case refused && e.Status == 409:
				return nil // the lease has expired, so the task runs again
			case err == nil:
				if completed(done.Result); v.Next != nil {
					got.Tasks = v.Next.Tasks
				}
			}
			return err
		})
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}
