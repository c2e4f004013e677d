package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
)

const (
	// reloadInterval is the minimum interval between reloads of the certificate files. The files are reloaded
	// only when a client connects.
	reloadInterval = 10 * time.Second
	// ExpiryWarning is how long before a certificate expires the node starts to warn.
	ExpiryWarning = 7 * 24 * time.Hour
	// maxPEM limits the bytes read from a PEM file.
	maxPEM = 1 << 20
)

// Files holds the paths of a server's certificate, its private key and the client CA bundle. If CA
// is empty, client certificates are not requested.
type Files struct{ Cert, Key, CA string }

// Server provides a TLS configuration from files and reloads them when they change.
type Server struct {
	files Files
	log   *slog.Logger
	now   func() time.Time

	mu struct {
		sync.Mutex
		config *tls.Config
		ends   time.Time // the first expiry in the certificate's chain
		read   [3][]byte // contents of the certificate, key and CA files
		looked time.Time
		warned time.Time
	}
}

// NewServer loads the files and returns a Server.
func NewServer(f Files, log *slog.Logger, now func() time.Time) (*Server, error) {
	s := &Server{files: f, log: log, now: now}
	s.mu.looked = now()
	return s, s.read()
}

// Config returns the TLS configuration for a listener.
func (s *Server) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil }}
}

// Expiry returns when the certificate expires, or an intermediate certificate if that is earlier. It
// returns nil if s is nil.
func (s *Server) Expiry() *time.Time {
	if s == nil {
		return nil
	}
	s.current()
	s.mu.Lock()
	defer s.mu.Unlock()
	return new(s.mu.ends.UTC())
}

// firstExpiry returns the earliest expiry among c's leaf and its intermediate certificates.
func firstExpiry(c *tls.Certificate) time.Time {
	ends := c.Leaf.NotAfter
	for _, der := range c.Certificate[1:] {
		if x, err := x509.ParseCertificate(der); err == nil && !bytes.Equal(x.RawSubject, x.RawIssuer) && x.NotAfter.Before(ends) {
			ends = x.NotAfter
		}
	}
	return ends
}

// current returns the configuration from the latest files, or the previous one if they cannot be
// loaded.
func (s *Server) current() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.now(); now.Sub(s.mu.looked) >= reloadInterval || now.Before(s.mu.looked) {
		s.mu.looked = now
		if err := s.read(); err != nil {
			s.log.Error("cannot load the new API certificate; keeping the previous one", "layer", "L2", "error", err)
		}
	}
	return s.mu.config
}

// read reloads the files if they changed. The caller must hold s.mu or have exclusive access to s.
func (s *Server) read() error {
	var b [3][]byte
	for i, name := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		if name == "" {
			continue
		}
		var err error
		if b[i], err = readPEM(name); err != nil {
			return err
		}
	}
	if s.mu.config == nil || !bytes.Equal(b[0], s.mu.read[0]) || !bytes.Equal(b[1], s.mu.read[1]) || !bytes.Equal(b[2], s.mu.read[2]) {
		cert, err := tls.X509KeyPair(b[0], b[1])
		if err != nil {
			return fmt.Errorf("%s and %s: %w", s.files.Cert, s.files.Key, err)
		}
		c := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}, Certificates: []tls.Certificate{cert}}
		if s.files.CA != "" {
			c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
			if !c.ClientCAs.AppendCertsFromPEM(b[2]) {
				return fmt.Errorf("%s contains no PEM certificate", s.files.CA)
			}
		}
		s.mu.config, s.mu.read, s.mu.ends = c, b, firstExpiry(&cert)
	}
	ends := s.mu.ends
	if now := s.now(); ends.Sub(now) < ExpiryWarning && now.Sub(s.mu.warned) >= 24*time.Hour {
		s.mu.warned = now
		s.log.Warn("the API certificate expires soon; replace the file, no restart is needed", "layer", "L2", "ends", ends.UTC().Format(time.RFC3339), "file", s.files.Cert)
	}
	return nil
}

func readPEM(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(textfile.NewReader(f), maxPEM))
	if err == nil && len(b) == 0 {
		err = errors.New(name + " is empty")
	}
	return b, err
}

type connection struct{}

// ConnContext stores the connection in ctx for [WithCertCaller] and [Encrypted], because http.Server does
// not detect TLS on wrapped connections.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if in, ok := c.(interface{ Unwrap() net.Conn }); ok {
		c = in.Unwrap()
	}
	switch t := c.(type) {
	case *tls.Conn:
		return context.WithValue(ctx, connection{}, t)
	case *sniffConn:
		return context.WithValue(ctx, connection{}, t)
	}
	return ctx
}

// Encrypted reports whether the request arrived over TLS.
func Encrypted(r *http.Request) bool {
	switch c := r.Context().Value(connection{}).(type) {
	case *tls.Conn:
		return true
	case *sniffConn:
		_, ok := c.in.(*tls.Conn) // set by the time a request has been read
		return ok
	}
	return r.TLS != nil
}

// WithCertCaller is middleware that sets the caller to the subject of the verified client certificate, if
// any.
func WithCertCaller(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if t, ok := r.Context().Value(connection{}).(*tls.Conn); ok {
			if s := t.ConnectionState(); len(s.VerifiedChains) > 0 {
				if name := subject(s.PeerCertificates[0]); name != "" {
					r = r.WithContext(api.WithCaller(r.Context(), api.Caller{Name: name, Known: api.KnownCertificate}))
				}
			}
		}
		next.ServeHTTP(w, r)
	})
}

// subject returns a certificate's common name, or else its first alternative name.
func subject(c *x509.Certificate) string {
	switch {
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	case len(c.EmailAddresses) > 0:
		return c.EmailAddresses[0]
	case len(c.URIs) > 0:
		return c.URIs[0].String()
	case len(c.DNSNames) > 0:
		return c.DNSNames[0]
	}
	return ""
}
