package nodetest

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/node/api"
)

// Token creates an API token and returns its secret.
func (c *Cluster) Token(want api.NewToken) string {
	c.t.Helper()
	token, err := c.Leader(0).CreateToken(c.t.Context(), want)
	c.check(err)
	return token.Token
}

// Manifest describes an agent with capabilities of the form action:target.
func (c *Cluster) Manifest(agent string, capabilities ...string) api.Manifest {
	return Manifest(agent, 0, capabilities...)
}

// Register registers an agent with capabilities of the form action:target.
func (c *Cluster) Register(agent string, capabilities ...string) {
	c.t.Helper()
	_, err := c.Admin.Register(c.t.Context(), c.Manifest(agent, capabilities...))
	c.check(err)
}

// Submit submits a task and returns its ID.
func (c *Cluster) Submit(spec api.TaskSpec) string {
	c.t.Helper()
	v, err := c.Admin.Submit(c.t.Context(), spec)
	c.check(err)
	return v.TaskID
}

// Lease waits for an agent's next task.
func (c *Cluster) Lease(agent string) (l api.Lease) {
	c.t.Helper()
	c.Eventually("a lease for "+agent, func() error {
		c.t.Helper()
		got, err := c.Admin.Lease(c.t.Context(), api.LeaseRequest{AgentID: agent, Max: 1, WaitSeconds: 30})
		c.check(err)
		if len(got.Tasks) == 0 {
			return errors.New("no task")
		}
		l = got.Tasks[0]
		return nil
	})
	return l
}

// Settle reports the outcome of a lease. A rejection is returned in the verdict.
func (c *Cluster) Settle(agent string, l api.Lease, s api.Settlement) api.SettleVerdict {
	c.t.Helper()
	s.TaskID, s.Epoch = l.TaskID, l.Epoch
	verdicts, err := c.Admin.Settle(c.t.Context(), agent, []api.Settlement{s})
	c.check(err)
	return verdicts[0]
}

// Task reads a task.
func (c *Cluster) Task(id string) api.Task {
	c.t.Helper()
	task, err := c.Admin.Task(c.t.Context(), id, 0)
	c.check(err)
	return task
}

// AwaitState waits until a task is in a state, and returns it.
func (c *Cluster) AwaitState(id, state string) (task api.Task) {
	c.t.Helper()
	c.Eventually("task "+id+" to be "+state, func() error {
		if task = c.Task(id); task.State != state {
			return fmt.Errorf("it is %s", task.State)
		}
		return nil
	})
	return task
}

// VerifyLedgers checks the audit log of every running node and waits until all
// replicas of each shard agree.
func (c *Cluster) VerifyLedgers() {
	c.t.Helper()
	c.Eventually("equal ledgers", func() error {
		heads := map[uint32]api.LedgerHead{}
		for _, n := range c.Running() {
			v, err := n.VerifyLedger(c.t.Context())
			if err != nil {
				return err
			}
			if !v.OK {
				c.t.Fatalf("the ledger of %s is damaged: %+v", n.ID, v.Bad)
			}
			for _, head := range v.Heads {
				if want, seen := heads[head.Shard]; seen && head != want {
					return fmt.Errorf("%s has %+v, another node %+v", n.ID, head, want)
				}
				heads[head.Shard] = head
			}
		}
		return nil
	})
}

// Code returns the code of an API error, or the text of any other error.
func Code(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok && e != nil {
		return e.Code
	}
	return fmt.Sprint(err)
}
