package logins

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

// TLS holds the TLS settings of a client. Error messages refer to the settings by their flag names.
type TLS struct {
	CA        string                   // PEM file or cluster CA fingerprint
	Cert, Key string                   // PEM files
	OnNewCA   func(fingerprint string) // called after a key rotation; may be nil
}

// Fingerprint returns the normalized fingerprint in a value of --tls-ca, or "" if the value is the path of a file. The
// SDKs read QUORATE_TLS_CA in the same way.
func Fingerprint(ca string) string {
	if ca = strings.ToLower(strings.TrimSpace(ca)); strings.HasPrefix(ca, authority.Scheme) {
		return ca
	}
	return ""
}

// NewClient returns a client with the given TLS settings.
func NewClient(cfg client.Config, t TLS) (cl *client.Client, err error) {
	if cfg.TLS, err = t.config(); err != nil {
		return nil, err
	}
	cfg.Traceparent, cfg.Tracestate, cfg.Lines = os.Getenv("TRACEPARENT"), os.Getenv("TRACESTATE"), true
	return client.New(cfg)
}

// Client returns a client that uses the login and retries for the given duration.
func (x *Login) Client(retry time.Duration, onNewCA func(string)) (*client.Client, error) {
	return NewClient(client.Config{URLs: x.API, Token: x.Token, Patience: retry}, TLS{CA: x.CA(), OnNewCA: onNewCA})
}

// Ping sends a request that is allowed for every role. The response also tells cl about the other nodes.
func Ping(ctx context.Context, cl *client.Client) error {
	_, err := cl.Tasks(ctx, api.TaskFilter{Limit: 1})
	return err
}

func (t TLS) config() (*tls.Config, error) {
	if t.CA == "" && t.Cert == "" && t.Key == "" {
		return nil, nil
	}
	certs, err := t.Certificates()
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if pin := Fingerprint(t.CA); pin != "" {
		if conf, err = authority.Follow(pin, t.OnNewCA); err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
	} else if t.CA != "" {
		b, err := ReadPEM(t.CA)
		if err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
		if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("--tls-ca: %s contains no PEM certificate", t.CA)
		}
	}
	conf.Certificates = certs
	return conf, nil
}

// Certificates loads the client certificate, if there is one.
func (t TLS) Certificates() ([]tls.Certificate, error) {
	if (t.Cert == "") != (t.Key == "") {
		return nil, errors.New("--tls-cert and --tls-key must be used together")
	}
	if t.Cert == "" {
		return nil, nil
	}
	cert, err := ReadPEM(t.Cert)
	key, keyErr := ReadPEM(t.Key)
	if err = errors.Join(err, keyErr); err != nil {
		return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
	}
	c, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
	}
	return []tls.Certificate{c}, nil
}

// ReadPEM reads a certificate or key file. It accepts a byte-order mark and UTF-16, and does not
// validate the encoding of text outside the PEM blocks.
func ReadPEM(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(textfile.NewReader(f))
}

// PublicEndpoints returns the cluster's network API addresses, starting with the responding node, and its
// CA fingerprint. It does not include a token.
func PublicEndpoints(ctx context.Context, cl *client.Client) (x Login, err error) {
	v, err := cl.Cluster(ctx)
	if err != nil {
		return x, err
	}
	scheme := "http://"
	if x.Authority = v.Authority; x.Authority != "" {
		scheme = "https://"
	}
	for _, n := range v.Nodes {
		if at := scheme + n.APIAddr; n.NodeID == v.NodeID {
			x.API = slices.Insert(x.API, 0, at)
		} else if n.APIAddr != "" {
			x.API = append(x.API, at)
		}
	}
	if len(x.API) == 0 {
		return x, errors.New("the node did not report an API address")
	}
	return x, nil
}

// IsLoopback reports whether host is localhost or a loopback IP address.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// LoopbackAddress adds the default port to s and checks that it is a loopback address.
func LoopbackAddress(s string, port int) (string, error) {
	addr, err := api.Address(s, port)
	if host, _, _ := net.SplitHostPort(addr); err != nil || !IsLoopback(host) {
		return "", fmt.Errorf("%s: want a loopback address such as 127.0.0.1:%d", s, port)
	}
	return addr, nil
}
