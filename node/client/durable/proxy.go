package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// minDeferral is the longest reset time of a 429 response that is left to ordinary retries.
const minDeferral = time.Second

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
	return p, nil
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
	if t.defers && resetTime(resp) > minDeferral {
		resp.Header.Set("X-Should-Retry", "false") // a model client would wait while it holds a slot
	}
	return resp, err
}

// deferral returns a [client.Release] if err is a rate limit with a reset time, and otherwise nil.
func deferral(err error) error {
	delay := resetTime(responseOf(err))
	if delay <= minDeferral {
		return nil
	}
	if marks := client.Failure(err, nil); marks.NoRetry || marks.Verdict == api.VerdictRelease { // the handler has decided
		return nil
	}
	return client.Release(fmt.Errorf("rate limited: %w", err), delay)
}

// responseOf returns a 429 response in the field Response of err or of a cause. The errors of the OpenAI,
// Anthropic and GitHub clients have that field.
func responseOf(err error) *http.Response {
	if v := indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct {
		if f, ok := v.Type().FieldByName("Response"); ok {
			if field, err := v.FieldByIndexErr(f.Index); err == nil {
				if resp, _ := reflect.TypeAssert[*http.Response](field); resetTime(resp) > 0 {
					return resp
				}
			}
		}
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		return responseOf(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			if resp := responseOf(cause); resp != nil {
				return resp
			}
		}
	}
	return nil
}

func resetTime(resp *http.Response) time.Duration {
	if resp == nil || resp.StatusCode != http.StatusTooManyRequests {
		return 0
	}
	after := resp.Header.Get("Retry-After")
	for _, text := range []string{resp.Header.Get("Retry-After-Ms") + "ms", after + "s"} {
		if d, err := time.ParseDuration(text); err == nil {
			return d
		}
	}
	if at, err := http.ParseTime(after); err == nil {
		return time.Until(at)
	}
	return 0
}
