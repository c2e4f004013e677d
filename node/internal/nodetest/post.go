package nodetest

import (
	"io"
	"net/http"
	"strings"
)

// Post sends a body to the first running node without a token, for protocols that the Go client
// does not speak. It returns the response's status and body.
func (c *Cluster) Post(path, body string) (status int, response string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.Running()[0].URL+path, strings.NewReader(body))
	c.check(err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json, text/event-stream")
	resp, err := c.NewHost().HTTP().Do(req)
	c.check(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	c.check(err)
	return resp.StatusCode, string(b)
}
