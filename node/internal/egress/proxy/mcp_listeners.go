package proxy

// A listening stream keeps a Node.js process alive, and the proxy cannot know that a command has finished its work. It
// therefore remembers whose streams are open, so that the explanation of a running task can name that cause.

import (
	"context"
	"slices"
	"time"
)

// listenersTimeout keeps a silent node from delaying a task's explanation.
const listenersTimeout = time.Second

// streamOwner is the agent of a listening stream, and its task if the request has named one.
type streamOwner struct {
	agent string
	task  string
}

func (c *call) streamOwner() streamOwner {
	if c.leaseName().Task == "" {
		return streamOwner{agent: c.who.Agent}
	}
	return streamOwner{agent: c.who.Agent, task: c.who.Task}
}

// HasMCPStream reports whether any node has an open listening stream of a task, or an unnamed one of its agent.
func (n *Proxy) HasMCPStream(ctx context.Context, agent, task string) bool {
	ctx, cancel := context.WithTimeout(ctx, listenersTimeout)
	defer cancel()
	found, _ := n.askEveryNode(ctx, heldTasksRequest{Agent: agent, Task: task, Listening: true}) // a partial answer still helps
	return slices.ContainsFunc(found, func(w worker) bool { return w.Listens })
}

// listeningHere is this node's part of HasMCPStream.
func (n *Proxy) listeningHere(q heldTasksRequest) []worker {
	for _, value := range n.listeners.Range {
		owner := value.(streamOwner)
		if owner.agent == q.Agent && (owner.task == "" || owner.task == q.Task) {
			return []worker{{Agent: q.Agent, Listens: true}}
		}
	}
	return nil
}
