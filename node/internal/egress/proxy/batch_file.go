package proxy

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/egress/metering"
)

// quoteBatchFile meters the creation of an OpenAI batch by the requests in its input file. It downloads the file,
// because the upload may have gone through any node or none. If that fails, the call keeps its meter.
func (n *Proxy) quoteBatchFile(c *call, r *http.Request) {
	var batch struct {
		File string `json:"input_file_id"`
	}
	at := slices.Index(c.place.parts, "batches")
	if at < 0 || json.NewDecoder(io.LimitReader(c.held.codings.decode(c.held.reader()), maxBatchBytes)).Decode(&batch) != nil {
		return
	}
	path := append(c.place.parts[:at:at], "files", batch.File, "content")
	if batch.File == "" || strings.Trim(batch.File, idChars) != "" || !c.of.Allows(http.MethodGet, path) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), callKey{}, c), n.cfg.ResponseTimeout)
	defer cancel()
	u := *c.origin
	u.Path, u.RawQuery = "/"+strings.Join(path, "/"), withoutToken(r.URL.RawQuery, c.token)
	get := &http.Request{Method: http.MethodGet, URL: &u, Header: r.Header.Clone()}
	clean(get.Header, c.token, c.header)
	get.Header.Del("Range")
	get.Header.Set(c.header, c.value)
	resp, err := n.relay.Transport.RoundTrip(get.WithContext(ctx))
	if err != nil {
		return
	}
	defer resp.Body.Close()
	if list, err := codingsOf(resp.Header); err == nil && resp.StatusCode == http.StatusOK {
		c.meter = metering.New(c.of.Pricing, r.Method, c.place.parts, n.LedgerMillis())
		c.meter.ReadRequest(io.LimitReader(list.decode(resp.Body), n.cfg.MaxCallBytes), "", 0)
	}
}
