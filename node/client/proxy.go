package client

import (
	"cmp"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/taskkey"
)

const noToken = "quorate-no-token"

// Proxy has the settings for calls through the credential proxy, in the form that model clients take.
type Proxy struct {
	BaseURL    string       // append /v1 for OpenAI's client
	Token      string       // the API key; never empty, because model clients require one
	Header     http.Header  // names the task that is charged, if there is one
	HTTPClient *http.Client // trusts the cluster's CA
}

// Proxy returns the settings for calls with a stored credential, at the node that the client now uses.
// In a handler, use durable.Proxy, which also names the task.
func (c *Client) Proxy(credential string) Proxy {
	return Proxy{
		BaseURL:    c.nodes.current().url + "/v1/proxy/" + segment(credential),
		Token:      cmp.Or(c.tokens.current(), noToken),
		Header:     http.Header{},
		HTTPClient: &http.Client{Transport: c.http.Transport},
	}
}

// TaskKey returns an API key for the credential proxy whose calls belong to a lease, and are refused once it has ended.
// The key contains the client's token, so keep it secret. Before ledger format 7, TaskKey returns the plain token.
func (c *Client) TaskKey(l api.Lease) string {
	token := cmp.Or(taskkey.Parse(c.tokens.latest()).Token, noToken)
	return taskkey.Key{Token: token, Task: l.TaskID, Epoch: l.Epoch}.Text(l.LedgerFormat)
}

// ProxyTransport wraps a transport for the credential proxy. It puts the client's current token into each request's
// bearer token or task API key, and repeats a request whose token has just been replaced. For a worker, it gives a reverse
// proxy's own page the status 502, so that the page cannot pass for the provider's response.
func (c *Client) ProxyTransport(next http.RoundTripper) http.RoundTripper {
	return currentTokenTransport{c, next}
}

type currentTokenTransport struct {
	client *Client
	next   http.RoundTripper
}

func (t currentTokenTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	tokens := t.client.tokens
	sent := tokens.current()
	resp, err := t.send(req, req.Body, sent)
	if err != nil || resp.StatusCode != http.StatusUnauthorized || tokens.reload == nil {
		return resp, err
	}
	_, _ = t.client.Cluster(req.Context()) // replaces the token if the refusal was the cluster's, and not the provider's
	if tokens.current() == sent || req.Body != nil && req.GetBody == nil {
		return resp, nil
	}
	_ = resp.Body.Close() // it is not read
	var body io.ReadCloser
	if req.GetBody != nil {
		if body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return t.send(req, body, tokens.current())
}

func (t currentTokenTransport) send(req *http.Request, body io.ReadCloser, token string) (*http.Response, error) {
	c := t.client
	if c.tokens.reload != nil && token != "" {
		key := bearerOf(req)
		req = req.Clone(req.Context())
		req.Body = body
		req.Header.Set("Authorization", "Bearer "+token+strings.TrimPrefix(key, taskkey.Parse(key).Token))
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil || !c.lacksRequestID(c.nodes.current(), resp) {
		return resp, err
	}
	if !slices.Contains(oversized, resp.StatusCode) && !slices.Contains(unavailable, resp.StatusCode) {
		resp.StatusCode = http.StatusBadGateway
		resp.Status = "502 Bad Gateway"
	}
	return resp, nil
}
