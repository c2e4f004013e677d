package steps

import (
	"context"
	"sync"
	"time"
)

// Limits on the tickets that the local replica does not confirm. Together they allow a client 320 wrong tickets a second.
// Further requests wait instead of failing at once, because a flood would repeat a fast refusal as fast.
const (
	maxTicketChecks    = 8                     // concurrent checks for one client
	wrongTicketDelay   = 25 * time.Millisecond // for which a failed check keeps its slot
	ticketCheckTimeout = 5 * time.Second       // wait for a slot
)

// ticketChecks limits the concurrent checks of callback tickets for each client. The zero value is ready to use.
type ticketChecks struct {
	mu      sync.Mutex // guards clients and their users
	clients map[string]*clientChecks
}

type clientChecks struct {
	slots chan struct{}
	users int // requests that have or await a slot
}

// acquire waits for one of a client's slots, and reports whether it got one in time.
func (c *ticketChecks) acquire(ctx context.Context, client string) (release func(), ok bool) {
	slots := c.join(client)
	timeout := time.NewTimer(ticketCheckTimeout)
	defer timeout.Stop()
	select {
	case slots <- struct{}{}:
		return func() {
			<-slots
			c.leave(client)
		}, true
	case <-timeout.C:
	case <-ctx.Done():
	}
	c.leave(client)
	return nil, false
}

func (c *ticketChecks) join(client string) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clients == nil {
		c.clients = map[string]*clientChecks{}
	}
	if c.clients[client] == nil {
		c.clients[client] = &clientChecks{slots: make(chan struct{}, maxTicketChecks)}
	}
	c.clients[client].users++
	return c.clients[client].slots
}

func (c *ticketChecks) leave(client string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients[client].users--
	if c.clients[client].users == 0 {
		delete(c.clients, client)
	}
}
