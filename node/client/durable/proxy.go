package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
	"github.com/quorate/quorate/node/internal/outage"
)

// Proxy returns the settings for calls through the credential proxy that are charged to the handler's
// task. Their HTTPClient adds the token and the headers. Call it inside the step, so that a retry can use
// another node:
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
	c, ok := r.Cluster.(*client.Client)
	if !ok {
		return client.Proxy{}, client.Permanent(errors.New("durable: the credential proxy needs a client; use App.Run or Client.Work"))
	}
	p := c.Proxy(credential)
	p.Header.Set("X-Quorate-Task", r.Lease.TaskID)
	p.Header.Set("X-Quorate-Agent", r.AgentID)
	p.HTTPClient.Transport = &proxyTransport{next: p.HTTPClient.Transport, proxy: p, defers: !r.isEffect()}
	r.proxy.Store(&p)
	caller := ""
	if s, _ := ctx.Value(scopeKey{}).(*scope); s != nil && s.run == r {
		caller = s.name
	}
	r.proxyCallers.Store(caller, true)
	return p, nil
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
	p := r.proxy.Load()
	if p == nil || !repeatable(r.Lease.Guarantee) || r.attempt.inTest() {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context, probeTimeout)
	defer cancel()
	node, _, _ := strings.Cut(p.BaseURL, "/v1/proxy/")
	claim, _ := json.Marshal(api.Claim{AgentID: r.AgentID, Epoch: r.Lease.Epoch}) // plain fields
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, node+"/v1/tasks/"+r.Lease.TaskID+"/renew", bytes.NewReader(claim))
	if err != nil {
		return false
	}
	req.Header = http.Header{"Authorization": {"Bearer " + p.Token}, "Content-Type": {"application/json"}}
	resp, err := p.HTTPClient.Do(req) // the client's own methods would retry on other nodes
	if err != nil {
		return true
	}
	defer resp.Body.Close()
	return resp.StatusCode >= http.StatusInternalServerError
}

type proxyTransport struct {
	next   http.RoundTripper
	proxy  client.Proxy
	defers bool
}

func (t *proxyTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if strings.HasPrefix(req.URL.String(), t.proxy.BaseURL) { // no other host may get the token
		req = req.Clone(req.Context())
		maps.Copy(req.Header, t.proxy.Header)
		req.Header.Set("Authorization", "Bearer "+t.proxy.Token)
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil || !t.defers || resp.StatusCode != http.StatusTooManyRequests {
		return resp, err
	}
	if reset, _ := outage.RetryAfter(resp.Header, time.Now()); reset > causes.MinReset {
		resp.Header.Set("X-Should-Retry", "false") // a model client would wait while it holds a slot
	}
	return resp, nil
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
