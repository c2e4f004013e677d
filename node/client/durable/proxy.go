package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
	"github.com/quorate/quorate/node/internal/taskkey"
)

// Proxy returns the settings for calls through the credential proxy that are charged to the handler's
// task. Their Token is the attempt's task API key, which their HTTPClient adds. A shared model client takes the same options
// with each request. Call Proxy inside the step, so that a retry can use another node:
//
//	p, err := durable.Proxy(ctx, "openai")
//	model := openai.NewClient(option.WithBaseURL(p.BaseURL+"/v1"), option.WithAPIKey(p.Token), option.WithHTTPClient(p.HTTPClient))
//
// The error of a 429 response with a reset time releases the task until then, except in an [Effect].
func Proxy(ctx context.Context, credential string) (client.Proxy, error) {
	r, err := runOf(ctx)
	if err != nil {
		return client.Proxy{}, err
	}
	caller := r.scopeOf(ctx)
	plain, err := caller.useProxy(credential)
	if err != nil {
		return client.Proxy{}, err
	}
	c, _ := r.Cluster.(*client.Client) // useProxy has checked it
	p := r.nameLease(plain, true)
	p.HTTPClient = &http.Client{Transport: &proxyTransport{client: c, proxy: plain, credential: credential, creator: caller}}
	return p, nil
}

// SharedProxy returns the settings for a model or MCP client that is created once and serves all tasks. Their HTTPClient
// adds the task API key of the handler whose context a request has, and moves on to another node if one is down. A request
// with any other context names no task.
//
// If a tool call needs a person's approval, the request returns an error. The step is then not saved, and the task waits
// for the decision without a worker. If the MCP server is unavailable, the error is a [client.Outage].
func SharedProxy(c *client.Client, credential string) client.Proxy {
	p := c.Proxy(credential)
	p.HTTPClient = &http.Client{Transport: &proxyTransport{client: c, proxy: p, credential: credential, relay: c.Relay()}}
	return p
}

// scopeOf returns the operation that was given ctx, or the handler.
func (r *run) scopeOf(ctx context.Context) *scope {
	if s, _ := ctx.Value(scopeKey{}).(*scope); s != nil && s.run == r {
		return s
	}
	return &r.mu.root
}

// useProxy notes that s calls through the proxy, and returns the settings of the worker's client.
func (s *scope) useProxy(credential string) (client.Proxy, error) {
	c, ok := s.run.Cluster.(*client.Client)
	if !ok {
		return client.Proxy{}, client.Permanent(errors.New("durable: the credential proxy needs a client; use App.Run or Client.Work"))
	}
	p := c.Proxy(credential)
	s.run.proxy.Store(&p)
	s.run.proxyCallers.Store(s.name, true)
	return p, nil
}

// nameLease returns p with the run's task API key, and with the headers that an older cluster needs instead.
func (r *run) nameLease(p client.Proxy, reusable bool) client.Proxy {
	p.Token = taskkey.Key{Token: taskkey.Parse(p.Token).Token, Task: r.Lease.TaskID, Epoch: r.Lease.Epoch, Reusable: reusable}.Text(r.Lease.LedgerFormat)
	p.Header = http.Header{"X-Quorate-Task": {r.Lease.TaskID}, "X-Quorate-Agent": {r.AgentID}}
	return p
}

// usesProxy reports whether the step's function, or the code around it, has called [Proxy].
func (s *scope) usesProxy() bool {
	for ; s != nil; s = s.parent {
		if _, ok := s.run.proxyCallers.Load(s.name); ok {
			return true
		}
	}
	return false
}

const probeTimeout = 2 * time.Second

// proxyDown reports whether the task may be released because the node of its proxy cannot renew the lease now.
// A model client's error does not show whether Quorate or the provider has failed.
func (r *run) proxyDown() bool {
	if !repeatable(r.Lease.Guarantee) {
		return false
	}
	_, down := r.probeProxy()
	return down
}

// wasInterrupted asks the proxy whether a try's apparent outage is a call that was charged or may have run a tool. The error
// of a stream or of an MCP client does not show that.
func (r *run) wasInterrupted(try *tryResult, began time.Time) bool {
	if !try.class.Outage || try.class.RateLimited || len(stepErrors(try.failure)) > 0 {
		return false
	}
	if !causes.MayBeInterruptedCall(try.failure) {
		return false
	}
	renewal, _ := r.probeProxy()
	return renewal.InterruptedCallAge != nil && *renewal.InterruptedCallAge <= time.Since(began).Seconds()
}

// probeProxy renews the lease at the proxy's node, if the handler has used the proxy.
func (r *run) probeProxy() (renewal api.Renewal, down bool) {
	p := r.proxy.Load()
	if p == nil || r.attempt.inTest() {
		return renewal, false
	}
	ctx, cancel := context.WithTimeout(r.Context, probeTimeout)
	defer cancel()
	node, _, _ := strings.Cut(p.BaseURL, "/v1/proxy/")
	claim, _ := json.Marshal(api.Claim{AgentID: r.AgentID, Epoch: r.Lease.Epoch}) // plain fields
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, node+"/v1/tasks/"+r.Lease.TaskID+"/renew", bytes.NewReader(claim))
	if err != nil {
		return renewal, false
	}
	req.Header = http.Header{"Authorization": {"Bearer " + p.Token}, "Content-Type": {"application/json"}}
	resp, err := p.HTTPClient.Do(req) // the client's own methods would retry on other nodes
	if err != nil {
		return renewal, true
	}
	defer resp.Body.Close()
	_ = json.NewDecoder(resp.Body).Decode(&renewal) // an error response lacks the field that callers read
	return renewal, resp.StatusCode >= http.StatusInternalServerError
}

// deferral returns a [client.Release] if err, of class c, is a rate limit with a reset time, and otherwise nil.
func deferral(err error, c causes.Class) error {
	if !c.RateLimited {
		return nil
	}
	if marks := client.Failure(err, nil); marks.NoRetry || marks.Verdict == api.VerdictRelease { // the handler has decided
		return nil
	}
	return client.Release(fmt.Errorf("rate limited: %w", err), c.Reset)
}
