package proxy

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/egress/credential"
)

// An origin with a private CA is reachable, over HTTP/2, only if the credential includes that CA.
func TestOriginWithPrivateCA(t *testing.T) {
	up := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto) }))
	up.EnableHTTP2, up.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	up.StartTLS()
	defer up.Close()
	o := newOrigins(&Config{})
	ask := func(ca string) (string, error) {
		c := &call{trusted: true, of: &credential.Parsed{Credential: &ledger.Credential{CA: ca}}}
		r, err := http.NewRequestWithContext(context.WithValue(t.Context(), callKey{}, c), http.MethodGet, up.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		a, err := o.RoundTrip(r)
		if err != nil {
			return "", err
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		return string(b), err
	}
	own := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: up.Certificate().Raw}))
	for range 2 {
		if got, err := ask(own); got != "HTTP/2.0" || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	}
	if got, err := ask(""); err == nil {
		t.Errorf("without its authority: %q", got)
	}
	o.by(poolKey{own, true}).CloseIdleConnections()
}
