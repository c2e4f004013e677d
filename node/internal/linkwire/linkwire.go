package linkwire

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"sync"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

const (
	// PathPrefix starts the routes of a link.
	PathPrefix = "/v1/links/"
	// MinCompressedBytes is the size from which a message is compressed. A shorter one would gain less than gzip's
	// headers cost.
	MinCompressedBytes = 320
	// MaxResponseBytes limits a response after decompression. A request has the body limit of its route.
	MaxResponseBytes = 64 << 20
	// compressionLevel is the lowest that shrinks Base64. The faster levels store a block without repetitions as it is.
	compressionLevel = 7
)

var writers = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, compressionLevel) // the level is valid
	return w
}}

// Compress returns a message in gzip format.
func Compress(message []byte) []byte {
	var out bytes.Buffer
	w := writers.Get().(*gzip.Writer)
	defer writers.Put(w)
	w.Reset(&out)
	_, _ = w.Write(message) // a buffer cannot fail
	_ = w.Close()
	return out.Bytes()
}

type compressionKey struct{}

// WithCompression returns a context whose client calls send and accept gzip.
func WithCompression(ctx context.Context) context.Context {
	return context.WithValue(ctx, compressionKey{}, true)
}

// Compresses reports whether ctx comes from [WithCompression].
func Compresses(ctx context.Context) bool { return ctx.Value(compressionKey{}) != nil }

// Encode returns the text of a payload whose fields are valid JSON.
func Encode(p api.LinkPayload) []byte { return encode(p) }

// Marshal is like json.Marshal, but does not escape HTML. That would turn each <, > and & of a payload into six bytes, so
// the receiver could refuse a payload that its origin has accepted.
func Marshal(message any) ([]byte, error) {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(message)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), err
}

func encode(value any) []byte {
	encoded, _ := Marshal(value)                        // cannot fail
	return bytes.ToValidUTF8(encoded, []byte("\uFFFD")) // earlier releases stored payloads without validating UTF-8
}

// SizesOf returns the sizes that the values of a payload have after [Encode].
func SizesOf(p api.LinkPayload) *api.LinkPayloadSizes {
	size := func(value json.RawMessage) int {
		if len(value) == 0 {
			return 0
		}
		return len(encode(value))
	}
	return &api.LinkPayloadSizes{Input: size(p.Input), Context: size(p.Context), Result: size(p.Result)}
}

// Part returns up to size bytes of an encoded payload, without splitting a character. It is empty for an offset out of range.
func Part(encoded []byte, offset, size int) string {
	if offset < 0 || offset > len(encoded) {
		return ""
	}
	end := min(offset+size, len(encoded))
	for end > offset && end < len(encoded) && !utf8.RuneStart(encoded[end]) {
		end--
	}
	return string(encoded[offset:end])
}
