package realtime

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/stream"
)

// OpenWork opens a work session as the streaming API does.
func (c *Cluster) OpenWork(n *node.Node, agent, resume string, can ...string) stream.Worker {
	c.T.Helper()
	return c.resumeWork(n, agent, resume, can)
}

func (c *Cluster) resumeWork(n *node.Node, agent, resume string, can []string, held ...api.Held) stream.Worker {
	c.T.Helper()
	if can == nil {
		can = []string{"do:it"}
	}
	m, err := json.Marshal(Manifest(agent, 0, can...))
	if err != nil {
		c.T.Fatal(err)
	}
	w, err := n.OpenWork(c.T.Context(), api.WorkHello{AgentID: agent, Manifest: m, Resume: resume, Held: held})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(w.Close)
	return w
}

func (c *Cluster) Taken(w stream.Worker) api.Held {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 3*time.Minute)
	defer cancel()
	got, err := w.Take(ctx, 1)
	if err != nil || len(got) != 1 {
		c.T.Fatalf("%d tasks: %v", len(got), err)
	}
	return api.Held{TaskID: got[0].TaskID, Epoch: got[0].Epoch}
}
