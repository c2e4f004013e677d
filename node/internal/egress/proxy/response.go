package proxy

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
)

// Response headers that report a model without a price.
const (
	unpricedHeader = "X-Quorate-Unpriced-Model"
	warningHeader  = "X-Quorate-Warning"
)

// relayBody wraps a response body to decode it, redact the secret and meter it.
func (c *call) relayBody(r *http.Response) error {
	defer c.reportUnpriced(r.Header)
	mayAddEvents := c.listener != nil && isEventStream(r)
	if r.Body == http.NoBody && !mayAddEvents || r.Request.Method == http.MethodHead {
		c.meter.Feed(nil, true)
		return nil
	}
	body, err := c.decodeBody(r)
	stream := isEventStream(r)
	if err == nil && c.message != nil {
		body, err = c.relayMCP(r, body, stream)
	}
	byEvents := stream && r.StatusCode/100 == 2
	if err == nil && c.tool != nil && c.tool.masked != nil && !byEvents {
		body, err = c.tool.masked.maskBody(r, body)
	}
	if err != nil {
		return err
	}
	if c.askedUsage && stream {
		body = metering.HideUsage(body)
		forgetLength(r)
	}
	if describesBatch(c.place.parts) && !stream {
		if body, err = relativeResultsURL(body); err != nil {
			return err
		}
		forgetLength(r)
	}
	if r.ContentLength <= 0 || r.ContentLength > chunkBytes || stream {
		// ReverseProxy flushes each write if this field is -1. The header stays.
		r.Body, r.ContentLength = streamBody{readCloser{body, r.Body}, c}, -1
		return nil
	}
	// A small response is read whole, so that a read failure can be reported to the caller as an error.
	b := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(body, b); err != nil {
		return err
	}
	_ = r.Body.Close() // fully read
	r.Body = io.NopCloser(bytes.NewReader(b))
	return nil
}

// decodeBody returns a response's body, decoded, metered and without the secret.
func (c *call) decodeBody(r *http.Response) (io.Reader, error) {
	// The proxy asks for no encoding, but an origin may ignore that.
	list, err := codingsOf(r.Header)
	if err != nil {
		return nil, problem.UpstreamUnreadable.Errorf("%s sent a response that cannot be checked for the secret: %v", c.origin.Host, redactError(err, c.secret))
	}
	if len(list) > 0 {
		r.Header.Del("Content-Encoding")
		forgetLength(r)
	}
	var body io.Reader = &download{from: list.decode(r.Body), c: c, length: r.ContentLength, veil: redactor{secret: []byte(c.secret)}}
	if len(c.secret) > chunkBytes/2 { // the redactor needs reads that are longer than the secret
		body = bufio.NewReaderSize(body, 2*len(c.secret))
	}
	return body, nil
}

func isEventStream(r *http.Response) bool {
	return strings.HasPrefix(r.Header.Get("Content-Type"), eventStreamType)
}

func forgetLength(r *http.Response) {
	r.ContentLength = -1
	r.Header.Del("Content-Length")
}

// reportUnpriced tells the caller if its model has no price.
func (c *call) reportUnpriced(h http.Header) {
	if charge := c.meter.Charge(true); charge.Unpriced || c.quote.Unpriced && charge.Tokens() == 0 { // a rejected call has only its quote
		quoted := strconv.QuoteToASCII(charge.Model)
		h.Set(unpricedHeader, quoted[1:len(quoted)-1])
		h.Add(warningHeader, "model "+quoted+" has no price and is charged "+credential.FallbackPrice+"; "+credential.PriceRemedy(c.name))
	}
}

// errResponseTooLarge aborts a response that exceeds the size limit.
var errResponseTooLarge = errors.New("the response is too large")

// download reads a decoded response body. It redacts the secret, feeds the meter and enforces limits.
type download struct {
	from   io.Reader
	c      *call
	length int64 // -1 if unknown
	veil   redactor
}

func (d *download) Read(p []byte) (int, error) {
	n, err := d.veil.read(p, d.from.Read)
	c := d.c
	c.limitSilence(c.n.cfg.ChunkTimeout)
	if c.got += int64(n); c.got > c.n.cfg.MaxCallBytes {
		return 0, errResponseTooLarge
	}
	c.meter.Feed(p[:n], err == io.EOF || c.got == d.length)
	if err != nil && err != io.EOF {
		c.connectionFailed(c.outgoing.Context())
	}
	c.checkAvailability()
	c.noteProgress()
	c.awaitsUsage.Store(err == nil && c.meter.Answered())
	return n, err
}
