package client

import (
	"cmp"
	"net/http"
)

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
		Token:      cmp.Or(c.token, "quorate-no-token"),
		Header:     http.Header{},
		HTTPClient: &http.Client{Transport: c.http.Transport},
	}
}
