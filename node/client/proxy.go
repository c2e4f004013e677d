package client

import (
	"cmp"
	"net/http"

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
		Token:      cmp.Or(c.token, noToken),
		Header:     http.Header{},
		HTTPClient: &http.Client{Transport: c.http.Transport},
	}
}

// TaskKey returns an API key for the credential proxy whose calls belong to a lease, and are refused once it has ended.
// The key contains the client's token, so keep it secret. Before ledger format 7, TaskKey returns the plain token.
func (c *Client) TaskKey(l api.Lease) string {
	token := cmp.Or(taskkey.Parse(c.token).Token, noToken)
	return taskkey.Key{Token: token, Task: l.TaskID, Epoch: l.Epoch}.Text(l.LedgerFormat)
}
