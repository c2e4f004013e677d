package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
)

// heldRequest is a request body that was read for its quote.
type heldRequest struct {
	*spool
	codings codings
	decoded int64 // size
}

// readQuote sets the call's meter and quote. For a model endpoint it reads the whole request first, because
// the model and the output limit can come last.
func (n *Proxy) readQuote(c *call, r *http.Request) error {
	kind := r.Header.Get("Content-Type")
	n.secrets.RecallCharged(c.of)
	c.meter = metering.New(c.of.Pricing, r.Method, c.place.parts, n.LedgerMillis())
	if c.meter.WantsRequest() || len(c.of.Models) > 0 && c.meter.NamesModel() {
		h, limit := &c.held, n.cfg.MaxCallBytes
		if err := c.holdBody(r, limit); err != nil {
			return err
		}
		h.codings, _ = codingsOf(r.Header) // an unknown coding gets the quote of an unreadable body
		h.decoded = h.size
		if len(h.codings) == 0 {
			c.meter.ReadRequest(h.reader(), kind, h.size)
		} else {
			body := &io.LimitedReader{R: h.codings.decode(h.reader()), N: limit + 1}
			c.meter.ReadRequest(body, kind, h.size)
			h.decoded = limit + 1 - body.N
		}
		if max(h.size, h.decoded) > limit {
			return problem.CallTooLarge(limit)
		}
	}
	if err := c.checkModels(r); err != nil {
		return err
	}
	if c.meter.WantsRequest() {
		n.quoteBatchFile(c, r)
	}
	c.quote = c.meter.Quote()
	return nil
}

// holdBody reads the request body, or one byte more than limit.
func (c *call) holdBody(r *http.Request, limit int64) error {
	c.held.spool = &spool{of: &c.n.spools}
	err := c.held.fill(io.LimitReader(r.Body, limit+1), r.ContentLength)
	if _, ok := errors.AsType[*api.Error](err); ok || err == nil {
		return err
	}
	return problem.CallIncomplete.Errorf("the request body did not arrive completely: %v", err)
}

// prepareBody returns the request to relay.
func (c *call) prepareBody(ctx context.Context, r *http.Request) (*http.Request, error) {
	if c.meter.WantsRequest() || c.tool != nil {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { c.wrote.Store(true) }})
	}
	if r = r.WithContext(ctx); c.held.spool != nil {
		setBody(r, c.held.size, c.held.reader)
		return r, nil
	}
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &upload{r.Body, c}
	}
	if r.ContentLength <= 0 || r.ContentLength > chunkBytes {
		return r, nil
	}
	// A small body is sent together with the headers.
	b := make([]byte, r.ContentLength)
	_, err := io.ReadFull(r.Body, b)
	setBody(r, r.ContentLength, func() io.Reader { return bytes.NewReader(b) })
	return r, err
}

// setBody gives r a body that can be sent again if the origin has closed the pooled connection.
func setBody(r *http.Request, size int64, open func() io.Reader) {
	r.ContentLength, r.TransferEncoding = size, nil
	r.GetBody = func() (io.ReadCloser, error) {
		if size == 0 {
			return http.NoBody, nil
		}
		return io.NopCloser(open()), nil
	}
	r.Body, _ = r.GetBody()
}

// upload wraps a streamed request body to enforce the size limit and reset the timeout.
type upload struct {
	io.ReadCloser
	c *call
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	c := u.c
	c.limitSilence(c.n.cfg.ResponseTimeout)
	if c.sent += int64(n); c.sent > c.n.cfg.MaxCallBytes {
		return n, problem.CallTooLarge(c.n.cfg.MaxCallBytes)
	}
	return n, err
}

// usageAsker asks for the usage of a stream that would not report it.
type usageAsker struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper. If the origin rejects the added option, it sends the caller's own request.
func (t usageAsker) RoundTrip(r *http.Request) (*http.Response, error) {
	c := callOf(r.Context())
	edit, ok := c.meter.UsageEdit()
	if !ok {
		return t.RoundTripper.RoundTrip(r)
	}
	h, edited := &c.held, r.Clone(r.Context())
	edited.Header.Del("Content-Encoding")
	setBody(edited, h.decoded+int64(len(edit.Text))-(edit.To-edit.From), func() io.Reader {
		body := h.codings.decode(h.reader())
		return io.MultiReader(io.LimitReader(body, edit.From), strings.NewReader(edit.Text), &skipping{body, edit.To - edit.From})
	})
	resp, err := t.RoundTripper.RoundTrip(edited)
	if err == nil && rejectsUsageOption(resp) {
		_ = resp.Body.Close() // the caller never sees this response
		return t.RoundTripper.RoundTrip(r)
	}
	c.askedUsage = true
	return resp, err
}

// rejectsUsageOption reports whether a response is an error that names stream_options. It leaves the body readable.
func rejectsUsageOption(r *http.Response) bool {
	if r.StatusCode != http.StatusBadRequest && r.StatusCode != http.StatusUnprocessableEntity {
		return false
	}
	head, _ := io.ReadAll(io.LimitReader(r.Body, chunkBytes)) // the next read repeats an error
	r.Body = readCloser{io.MultiReader(bytes.NewReader(head), r.Body), r.Body}
	return bytes.Contains(head, []byte("stream_options")) || bytes.Contains(head, []byte("include_usage"))
}

type readCloser struct {
	io.Reader
	io.Closer
}

// skipping discards the first n bytes of a reader.
type skipping struct {
	io.Reader
	n int64
}

func (s *skipping) Read(p []byte) (int, error) {
	if _, err := io.CopyN(io.Discard, s.Reader, s.n); err != nil {
		return 0, err
	}
	s.n = 0
	return s.Reader.Read(p)
}

// rewrite builds the upstream request. ReverseProxy has already removed the hop-by-hop headers.
func rewrite(p *httputil.ProxyRequest) {
	c, out := callOf(p.In.Context()), p.Out
	clean(out.Header, c.token, c.header)
	out.URL.Scheme, out.URL.Host, out.Host, out.URL.User = c.origin.Scheme, c.origin.Host, c.origin.Host, nil
	out.URL.Path, out.URL.RawPath = "/"+strings.Join(c.place.parts, "/"), c.place.escaped
	out.URL.RawQuery = withoutToken(out.URL.RawQuery, c.token)
	out.Trailer = nil
	if out.GetBody != nil { // undo ReverseProxy's wrapping of the buffered body
		out.Body, _ = out.GetBody()
	}
	if out.Header.Get("User-Agent") == "" {
		out.Header.Set("User-Agent", "quorate")
	}
	out.Header.Set("Accept-Encoding", "identity") // a compressed response could not be scanned for the secret
	out.Header.Set(c.header, c.value)
}

// withoutToken removes the parameters that contain token from a query, and keeps the others as they are.
func withoutToken(query, token string) string {
	if query == "" {
		return ""
	}
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return mentions(p, token) }), "&")
}
