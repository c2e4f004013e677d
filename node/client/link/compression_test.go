package link_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/linkwire"
)

func TestLinkResponseIsLimitedAfterDecompression(t *testing.T) {
	const memberBytes = 1 << 20
	body := bytes.Repeat(linkwire.Compress(make([]byte, memberBytes)), linkwire.MaxResponseBytes/memberBytes+1)
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(body)
	}))
	defer hub.Close()
	c, err := client.New(client.Config{URLs: []string{hub.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	_, err = c.LinkCompare(client.WithRetryObserver(ctx, stop), api.LinkCompare{})
	if !errors.As(err, new(*http.MaxBytesError)) {
		t.Fatalf("got %v, want the error of the size limit", err)
	}
}
