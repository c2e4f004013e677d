package proxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/egress/metering"
)

// maxResultBytes limits a stored response, and each result of a batch.
const maxResultBytes = 32 << 20

var (
	errNotYet  = errors.New("the result is not available yet")
	errNoUsage = errors.New("the origin reports no usage")
)

// result is a stored response, a batch, or one result of a batch.
type result struct {
	Status     string                            `json:"status"`
	OutputFile string                            `json:"output_file_id"`
	Requests   struct{ Total, Failed int }       `json:"request_counts"`
	Response   batchResponse                     `json:"response"`
	Processing string                            `json:"processing_status"` // Anthropic
	Result     struct{ Message json.RawMessage } `json:"result"`            // Anthropic

	raw json.RawMessage
}

type batchResponse struct {
	Status int             `json:"status_code"`
	Body   json.RawMessage `json:"body"`
}

// storedUsage retrieves the usage of a pending charge from its origin.
func (n *Proxy) storedUsage(ctx context.Context, x *control.Charge) (usage metering.Charge, err error) {
	c := &call{n: n, name: x.Call.Credential, meter: new(metering.Meter)}
	if c.of, err = n.secrets.Find(ctx, c.name); err != nil {
		return usage, err
	}
	if err := c.openCredential(); err != nil {
		return usage, err
	}
	var top result
	path, query, header := parsePending(x.Pending)
	if err := c.readResults(ctx, path, query, header, func(r *result) { top = *r }); err != nil {
		return usage, err
	}
	if !slices.Contains([]string{"completed", "incomplete", "failed", "cancelled", "expired", "requires_action", "ended"}, cmp.Or(top.Processing, top.Status)) {
		return usage, errNotYet
	}
	root, _, isBatch := strings.Cut(path, "/batches/")
	usage.Model = x.Call.Model
	if isBatch && top.Processing+top.OutputFile != "" {
		path += "/results"
		if top.OutputFile != "" {
			path = root + "/files/" + top.OutputFile + "/content"
		}
		err := c.readResults(ctx, path, query, header, func(r *result) {
			if body := append(r.Response.Body, r.Result.Message...); bytes.HasPrefix(body, []byte("{")) && r.Response.Status < http.StatusBadRequest { // a failed request is free
				usage.AddResult(c.of.Pricing, x.Call.Millis, body, true)
			}
		})
		if err != errNoUsage {
			return usage, err
		}
		usage = metering.Charge{Model: x.Call.Model, Estimated: true} // the batch's totals do not show the size of each prompt
	} else if isBatch && (top.Status != "completed" || top.Requests.Total > 0 && top.Requests.Failed == top.Requests.Total) { // no request has succeeded
		return usage, nil
	}
	if !usage.AddResult(c.of.Pricing, x.Call.Millis, top.raw, isBatch) {
		return usage, errNoUsage
	}
	return usage, nil
}

// readResults calls each for every JSON value at a path of the origin, if the credential allows that path.
func (c *call) readResults(ctx context.Context, path, query string, header http.Header, each func(*result)) error {
	place, err := parsePath(Prefix + c.name + path)
	if err != nil || !c.of.Allows(http.MethodGet, place.parts) {
		return errNoUsage
	}
	body, err := c.get(ctx, place.parts, query, header.Clone())
	if err != nil {
		return err
	}
	defer body.Close()
	limited := &io.LimitedReader{R: body}
	for values := json.NewDecoder(limited); ; {
		var r result
		limited.N = maxResultBytes
		err := values.Decode(&r.raw)
		switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
		case tooLarge || err != nil && limited.N == 0: // another download would fail too
			return errNoUsage
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		r.raw = bytes.ReplaceAll(r.raw, []byte(c.secret), nil)
		_ = json.Unmarshal(r.raw, &r) // a member of another type stays empty
		each(&r)
	}
}

// get makes a request of the proxy's own with the call's credential, and returns the decoded body.
func (c *call) get(ctx context.Context, path []string, query string, header http.Header) (io.ReadCloser, error) {
	u := *c.origin
	u.Path, u.RawQuery = "/"+strings.Join(path, "/"), query
	header.Set(c.header, c.value)
	r := &http.Request{Method: http.MethodGet, URL: &u, Header: header}
	resp, err := c.n.relay.Transport.RoundTrip(r.WithContext(context.WithValue(ctx, callKey{}, c)))
	if err != nil {
		return nil, err
	}
	if list, err := codingsOf(resp.Header); err == nil && resp.StatusCode == http.StatusOK {
		return http.MaxBytesReader(nil, readCloser{list.decode(resp.Body), resp.Body}, c.n.cfg.MaxCallBytes), nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return nil, errNoUsage
	}
	return nil, dial.BackoffOf(resp, peekError(resp, false), c.n.Cfg.Clock.Now()).Wrap(errNotYet)
}
