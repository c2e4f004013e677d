//go:build e2e

package chaos

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// members changes the membership of a process cluster.
type members struct {
	t  *testing.T
	cl *client.Client
}

func (m *members) await(what string, ok func([]api.ClusterNode) bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), eventWait)
	defer cancel()
	for began := time.Now(); ; {
		list, err := m.cl.Nodes(ctx)
		if err == nil && ok(list.Nodes) {
			m.t.Logf("%s after %v", what, time.Since(began).Round(time.Millisecond))
			return
		}
		if !pause(ctx, pollInterval) {
			m.t.Fatalf("%s: not within %v: %v\n%+v", what, eventWait, err, list.Nodes)
		}
	}
}

func (m *members) awaitState(id, state string) {
	m.t.Helper()
	m.await(id+" is "+state, func(nodes []api.ClusterNode) bool {
		for _, n := range nodes {
			if n.NodeID == id {
				return n.State == state
			}
		}
		return false
	})
}

// awaitSettled waits until every member has its assigned replicas.
func (m *members) awaitSettled() {
	m.t.Helper()
	m.await("every node has its assigned replicas", func(nodes []api.ClusterNode) bool {
		for _, n := range nodes {
			if n.State != "removed" && n.Hosts != len(n.Shards) {
				return false
			}
		}
		return len(nodes) > 0
	})
}

// underLoad is a process cluster with submitters and workers.
type underLoad struct {
	*run
	load                        *load
	pool                        *http.Client
	stopSubmit                  context.CancelFunc
	stopWork                    context.CancelFunc
	submitterGroup, workerGroup sync.WaitGroup
}

// newUnderLoad prepares a load for all nodes of c without starting it.
func newUnderLoad(t *testing.T, c *proc.Cluster) *underLoad {
	r := &run{cfg: RunConfig{Drain: defaultDrain, Out: io.Discard}, progress: driver.NewProgress(t.Output(), false), h: &History{}, cluster: c}
	u := &underLoad{run: r, pool: wire.Pool(submitters + workers + 1)}
	t.Cleanup(u.pool.CloseIdleConnections)
	for _, n := range c.Nodes() {
		r.nodes = append(r.nodes, wire.Client{Base: n.URL(), HTTP: u.pool})
	}
	return u
}

// begin runs the load on nodes until end is called or the test finishes.
func (u *underLoad) begin(t *testing.T, nodes []wire.Client) {
	u.load = &load{h: u.h, nodes: nodes, seed: *seedFlag}
	work, stopWork := context.WithCancel(t.Context())
	submit, stopSubmit := context.WithCancel(work)
	u.stopWork, u.stopSubmit = stopWork, stopSubmit
	for n := range workers {
		u.workerGroup.Go(func() { u.load.worker(work, n) })
	}
	for n := range submitters {
		u.submitterGroup.Go(func() { u.load.submit(submit, work, n) })
	}
	t.Cleanup(u.stop)
}

func (u *underLoad) stop() {
	u.stopSubmit()
	u.stopWork()
	u.submitterGroup.Wait()
	u.workerGroup.Wait()
}

// minCompleted is the least amount of work that makes a history worth checking.
const minCompleted = 50

// completedTasks returns the IDs of the tasks whose completion was acknowledged.
func completedTasks(h *History) map[string]bool {
	ids := map[string]bool{}
	for _, s := range h.Settlings {
		if s.Answer == Acked && s.Verdict == "complete" {
			ids[s.TaskID] = true
		}
	}
	return ids
}

// end waits for all tasks to finish on the remaining nodes and checks the history.
func (u *underLoad) end(t *testing.T, m *members, left []*proc.Node) {
	err := u.h.await(t.Context(), func(h *History) bool { return len(completedTasks(h)) >= minCompleted })
	if err != nil {
		t.Fatal(err)
	}
	u.load.faultsOver.Store(true)
	u.stopSubmit()
	u.submitterGroup.Wait()
	u.nodes = u.nodes[len(u.nodes)-len(left):]
	u.awaitFinished(t.Context())
	u.stop()
	m.check(u.run, left)
}

// TestMembersChangeUnderLoad grows a cluster from three nodes to five under load, then removes two
// original nodes. It kills the control shard's leader along the way, and checks the full history.
func TestMembersChangeUnderLoad(t *testing.T) {
	t.Parallel()
	c, err := proc.New(proc.Config{Binary: binary(t), Nodes: 5, Expect: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	u := newUnderLoad(t, c)
	for _, n := range c.Nodes()[:3] {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes()[:3] {
		if err := n.AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	cl, err := client.New(client.Config{URLs: c.URLs(), Patience: eventWait})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	m := &members{t, cl}
	m.awaitSettled()

	u.begin(t, u.nodes[:3])
	m.growAndShrink(c)
	u.end(t, m, c.Nodes()[2:])
}

// drain moves replicas and leadership off a node, which remains a member.
func (m *members) drain(id string) {
	m.t.Helper()
	began := time.Now()
	if _, err := m.cl.ChangeNode(m.t.Context(), id, "drain"); err != nil {
		m.t.Fatal(err)
	}
	m.await(id+" has no replicas", func(nodes []api.ClusterNode) bool {
		return slices.ContainsFunc(nodes, func(n api.ClusterNode) bool {
			return n.NodeID == id && n.State == "draining" && n.Hosts == 0 && n.Leads == 0 && len(n.Shards) == 0
		})
	})
	m.t.Logf("%s was drained in %v", id, time.Since(began).Round(time.Millisecond))
}

func (m *members) growAndShrink(c *proc.Cluster) {
	t := m.t
	for _, n := range c.Nodes()[3:] {
		if _, err := m.cl.AddNode(t.Context(), n.ID, n.Peer); err != nil {
			t.Fatal(err)
		}
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	victim := leaderOf(t, c, 0) // the control shard's leader runs membership changes
	victim.Kill()
	if !pause(t.Context(), time.Second) {
		t.FailNow()
	}
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes()[3:] {
		m.awaitState(n.ID, "member")
	}
	m.awaitSettled()
	m.drain(c.Nodes()[0].ID)
	for _, n := range c.Nodes()[:2] {
		if _, err := m.cl.ChangeNode(t.Context(), n.ID, "remove"); err != nil {
			t.Fatal(err)
		}
		m.awaitState(n.ID, "removed")
		select {
		case <-n.Process().Done():
		case <-time.After(eventWait):
			t.Fatalf("%s did not exit after its removal", n.ID)
		}
	}
	m.awaitSettled()
}

// check reads the three remaining nodes and checks the history.
func (m *members) check(r *run, left []*proc.Node) {
	t := m.t
	r.endpoints = &endpoints{}
	for _, n := range left {
		r.ids = append(r.ids, n.ID)
	}
	if err := r.readFinalState(t.Context()); err != nil || !r.converged {
		t.Fatalf("the ledgers did not converge: %v", err)
	}
	rep := RunReport{}
	r.tally(&rep)
	for _, v := range Check(r.h) {
		t.Error(v)
	}
	if rep.Tasks < minCompleted || rep.Completed < minCompleted {
		t.Errorf("the run did too little work: %+v", rep)
	}
	t.Logf("%d tasks, %d completions, %d records, %v", rep.Tasks, rep.Completed, rep.Records, time.Since(r.progress.Began).Round(time.Second))
}
