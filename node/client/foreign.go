package client

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// A reverse proxy may serve its own page, with any status, in place of a node's response. Before a worker has
// registered, that indicates a wrong address, unless it reports a server failure. Afterwards every page is an outage: it
// neither rejects nor acknowledges a request.
//
// A node's error has a layer and a code. Its other responses have a request ID, but a proxy may remove that header or
// add its own, so a body that is not empty decides for the operations that grant, renew or end a lease.

const (
	requestIDHeader = "X-Request-Id"
	maxRedirects    = 10 // as in net/http
)

var (
	nodeFields = []string{`"task_id"`, `"tasks"`, `"leases"`, `"outcomes"`, `"agent_id"`, `"epoch"`}
	leaseVerbs = []string{"start", "renew", "complete", "fail", "release"}
	// A proxy rejects an oversized request every time.
	oversized = []int{http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge}
	// Every caller takes these statuses for an outage.
	unavailable = []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
)

// isServerFailure excludes 501 and 505, with which another kind of server rejects a request every time.
func isServerFailure(status int) bool {
	return status >= http.StatusInternalServerError && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}

func isLeaseOperation(req *http.Request) bool {
	_, route, _ := strings.Cut(req.URL.Path, "/v1/")
	ofTask := strings.HasPrefix(route, "tasks/") && strings.Count(route, "/") == 2 && slices.Contains(leaseVerbs, path.Base(route))
	return req.Method == http.MethodPost && (ofTask || strings.HasPrefix(route, "leases"))
}

// beginWork ends the start-up of a worker, if one has registered.
func (c *Client) beginWork() {
	if c.registered.Load() {
		c.working.Store(true)
	}
}

// lacksRequestID reports whether a worker got a response without the header that this address is known to pass on.
func (c *Client) lacksRequestID(at *endpoint, resp *http.Response) bool {
	return c.working.Load() && at.sendsRequestID.Load() && resp.Header.Get(requestIDHeader) == ""
}

// isForeign reports whether a worker's response is not from a node.
func (c *Client) isForeign(at *endpoint, resp *http.Response, body []byte) bool {
	has := func(field string) bool { return bytes.Contains(body, []byte(field)) }
	switch {
	case resp.StatusCode >= http.StatusMultipleChoices:
		return c.working.Load() && !has(`"layer"`)
	case slices.ContainsFunc(nodeFields, has):
		if resp.Header.Get(requestIDHeader) != "" {
			at.sendsRequestID.Store(true)
		}
		return false
	}
	return c.lacksRequestID(at, resp) || c.working.Load() && len(body) > 0 && isLeaseOperation(resp.Request)
}

// read decodes a response into out and closes its body.
func (c *Client) read(at *endpoint, resp *http.Response, out any) error {
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err // a truncated body is retryable
	}
	if c.isForeign(at, resp, body) {
		err = nonNodeError(resp, body)
	} else {
		err = decodeResponse(resp, body, out)
	}
	return c.reclassify(err, bearerOf(resp.Request))
}

// reclassify makes a final error retryable if it is a proxy's, or if the token that was sent has a replacement.
func (c *Client) reclassify(err error, token string) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Retry != api.RetryNo {
		return err
	}
	transient := *e
	switch {
	case e.Code == "unexpected_answer" && c.working.Load() && !slices.Contains(oversized, e.Status):
		transient.Status = http.StatusBadGateway // no caller may take it for a node's 404 or 409
		transient.Retry = api.RetrySameKey
	case e.Code == "token_refused" && c.tokens.refused(token, c.working.Load()):
		transient.Retry = api.RetryLater
	default:
		return err
	}
	return &transient
}

// checkRedirect keeps a worker from following a redirect that drops the request's body, such as one to a sign-in page.
func (c *Client) checkRedirect(req *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects || c.working.Load() && req.Method != via[0].Method {
		return http.ErrUseLastResponse
	}
	return nil
}
