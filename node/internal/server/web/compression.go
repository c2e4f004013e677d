package web

import (
	"compress/gzip"
	"io"
	"net/http"

	"github.com/quorate/quorate/node/internal/linkwire"
)

// negotiateGzip applies a link's Content-Encoding and Accept-Encoding. The caller must limit the size of the new body.
func negotiateGzip(w http.ResponseWriter, r *http.Request, limit int64) {
	if r.Header.Get("Content-Encoding") == "gzip" {
		r.Body = &gzipBody{ReadCloser: http.MaxBytesReader(w, r.Body, limit)}
	}
	if response, ok := w.(*reply); ok {
		response.gzip = r.Header.Get("Accept-Encoding") == "gzip"
	}
}

// gzipBody decompresses a request. It reads nothing before the first Read, which has a deadline.
type gzipBody struct {
	io.ReadCloser
	plain *gzip.Reader
}

func (b *gzipBody) Read(p []byte) (_ int, err error) {
	if b.plain == nil {
		if b.plain, err = gzip.NewReader(b.ReadCloser); err != nil {
			return 0, err
		}
	}
	return b.plain.Read(p)
}

// encodeBody returns a complete response in the negotiated encoding, and sets its header.
func encodeBody(w http.ResponseWriter, body []byte) []byte {
	if response, ok := w.(*reply); !ok || !response.gzip || len(body) < linkwire.MinCompressedBytes {
		return body
	}
	w.Header().Set("Content-Encoding", "gzip")
	return linkwire.Compress(body)
}

// negotiateHeader records that a response goes to a link, and whether that has asked for a short header.
func negotiateHeader(w http.ResponseWriter, r *http.Request) {
	if response, ok := w.(*reply); ok {
		response.toLink = true
		response.shortHeader = linkwire.WantsShortResponse(r)
	}
}

// shortenHeader omits the headers of a successful response that a site's link does not read.
func shortenHeader(w http.ResponseWriter) {
	if response, ok := w.(*reply); ok && response.shortHeader {
		linkwire.OmitUnread(w.Header())
	}
}
