package main

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api/authority"
)

type clusterCACmd struct {
	apiFlags `embed:""`
	Key      string `env:"-" placeholder:"FILE" help:"Derive the certificate from this cluster key file, without contacting the cluster."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Help describes how the certificate is verified and how long it is useful.
func (clusterCACmd) Help() string {
	return `Give the certificate to curl, nginx, Prometheus and other TLS clients. They keep
working through eight key rotations. The command needs no token, but it must be
able to verify the cluster: use a saved login, --tls-ca sha256:… or the admin
socket.

A node's certificate covers its node ID, host name, IP addresses and
advertised address, localhost, and the names in --allow-host.

The CA certificate does not expire. A running Go client or quorate command
that pins the fingerprint learns each new CA when it connects, so it outlasts
further rotations. --key works even before the cluster exists.`
}

// caCertificate is the JSON output of the command.
type caCertificate struct {
	Authority string `json:"authority"`
	PEM       string `json:"pem"`
}

// Run prints the CA certificate.
func (c *clusterCACmd) Run(ctx context.Context, con console) error {
	text, pin, err := c.read(ctx)
	if err != nil {
		return err
	}
	var out caCertificate
	count := 0
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(b.Bytes)
		if err != nil || cert.CheckSignatureFrom(cert) != nil || pin != "" && authority.Of(cert) != pin {
			continue
		}
		if count++; count == 1 {
			out.Authority = authority.Of(cert)
		}
		out.PEM += string(pem.EncodeToMemory(b))
	}
	switch {
	case count == 0 && pin != "":
		return fmt.Errorf("the server sent no CA certificate with the fingerprint %s; check --api and --tls-ca", pin)
	case count == 0:
		return errors.New("the server sent no CA certificate; check that --api is the address of a node")
	case count > 1:
		say(con.err, "a key rotation is in progress, so the output has both keys' certificates; run this command again afterwards to stop trusting the old key\n")
	}
	if c.JSON {
		return printJSON(con.out, out)
	}
	_, err = io.WriteString(con.out, out.PEM)
	return err
}

// read returns the CA certificates. If the connection did not prove their origin, it also returns the
// fingerprint that they must have.
func (c *clusterCACmd) read(ctx context.Context) (text []byte, pin string, err error) {
	if c.Key != "" {
		key, err := readPrefix(c.Key, maxKeyFile)
		if err == nil {
			text, err = node.ClusterCA(key)
		}
		if err != nil {
			return nil, "", usageError{fmt.Errorf("--key %s: %w", c.Key, err)}
		}
		return text, "", nil
	}
	cl, err := c.client()
	if err != nil {
		return nil, "", err
	}
	defer cl.Close()
	for _, at := range cl.URLs() {
		switch u, err := url.Parse(at); {
		case err != nil:
			return nil, "", usageError{err}
		case u.Scheme == "https" || strings.HasPrefix(c.API[0], "unix:"):
		case logins.Fingerprint(c.TLSCA) != "":
			pin = logins.Fingerprint(c.TLSCA)
		case !logins.IsLoopback(u.Hostname()):
			return nil, "", usageError{fmt.Errorf("cannot verify a certificate that arrives from %s without TLS; pass the CA fingerprint with --tls-ca sha256:…", at)}
		}
	}
	text, err = cl.ClusterCA(ctx)
	return text, pin, err
}
