//go:build !quorate_slim

package proxy

import (
	"io"

	"github.com/andybalholm/brotli"
)

func init() {
	decoders["br"] = func(r io.Reader) (io.Reader, error) { return brotli.NewReader(r), nil }
}
