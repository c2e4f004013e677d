package proxy

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// Limits on decoding a body.
const (
	maxCodings    = 2
	maxZstdWindow = 8 << 20 // RFC 9659
)

// decoders holds the supported content codings. A slim build has no Brotli.
var decoders = map[string]func(io.Reader) (io.Reader, error){
	"gzip":    newGzip,
	"x-gzip":  newGzip,
	"deflate": newDeflate,
	"zstd": func(r io.Reader) (io.Reader, error) { // without concurrency it starts no goroutines, and needs no Close
		return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
	},
}

func newGzip(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }

// newDeflate reads the zlib format, or the raw deflate data that some servers send instead.
func newDeflate(r io.Reader) (io.Reader, error) {
	b := bufio.NewReader(r)
	head, err := b.Peek(2)
	if err != nil {
		return nil, err
	}
	if head[0]&0x0f == 8 && (uint(head[0])<<8|uint(head[1]))%31 == 0 {
		return zlib.NewReader(b)
	}
	return flate.NewReader(b), nil
}

// codings lists the content codings of a body in the order in which they were applied.
type codings []string

// codingsOf returns an error if the proxy cannot decode a body with these headers.
func codingsOf(h http.Header) (list codings, err error) {
	for _, value := range h["Content-Encoding"] {
		for name := range strings.SplitSeq(strings.ToLower(value), ",") {
			switch name = strings.TrimSpace(name); {
			case name == "" || name == "identity" || name == "none" || name == "utf-8": // no client decodes these
			case decoders[name] == nil || len(list) == maxCodings:
				return nil, fmt.Errorf("the content encoding %.32q is not supported", value)
			default:
				list = append(list, name)
			}
		}
	}
	return list, nil
}

func (list codings) decode(r io.Reader) io.Reader {
	for _, name := range slices.Backward(list) {
		r = &lazyDecoder{from: r, open: decoders[name]}
	}
	return r
}

// lazyDecoder creates its decoder on the first read, because that blocks until the body begins.
type lazyDecoder struct {
	from io.Reader
	open func(io.Reader) (io.Reader, error) // nil once from is the decoder
	err  error
}

func (d *lazyDecoder) Read(p []byte) (int, error) {
	if d.open != nil {
		d.from, d.err = d.open(d.from)
		d.open = nil
	}
	if d.err != nil {
		return 0, d.err
	}
	return d.from.Read(p)
}
