package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A replaced certificate is served on the next connection. An unreadable one is ignored, and an
// approaching expiry is reported.
func TestFilesAreReadAgain(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	var log strings.Builder
	files := Files{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}
	put := func(serial int64, ends time.Time) {
		t.Helper()
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		x := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: "n"}, NotBefore: now.Add(-time.Hour), NotAfter: ends}
		der, err := x509.CreateCertificate(rand.Reader, x, x, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		k, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		for name, b := range map[string]*pem.Block{files.Cert: {Type: "CERTIFICATE", Bytes: der}, files.Key: {Type: "PRIVATE KEY", Bytes: k}} {
			if err := os.WriteFile(name, append([]byte("\ufeff"), pem.EncodeToMemory(b)...), 0o600); err != nil { // with a byte order mark
				t.Fatal(err)
			}
		}
	}
	put(1, now.Add(90*24*time.Hour))
	s, err := NewServer(files, slog.New(slog.NewTextHandler(&log, nil)), func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	shown := func(want int64) {
		t.Helper()
		if got := s.current().Certificates[0].Leaf.SerialNumber.Int64(); got != want {
			t.Errorf("certificate %d is shown, want %d", got, want)
		}
	}
	put(2, now.Add(3*24*time.Hour))
	shown(1) // the files were checked too recently
	now = now.Add(reloadInterval)
	shown(2)
	if !strings.Contains(log.String(), "certificate expires") {
		t.Error("nothing was said of its end")
	}
	if err := os.WriteFile(files.Cert, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	now = now.Add(reloadInterval)
	shown(2)
	if !strings.Contains(log.String(), "keeping the previous one") {
		t.Error("nothing was said of the broken one")
	}
	if _, err := NewServer(files, slog.New(slog.DiscardHandler), time.Now); err == nil {
		t.Error("a node starts with half a certificate")
	}
}
