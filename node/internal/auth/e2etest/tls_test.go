//go:build e2e

package e2etest_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// testCA is a test CA.
type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	a := &testCA{t: t, pool: x509.NewCertPool()}
	c := a.issue(&x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	a.cert, a.key = c.Leaf, c.PrivateKey.(*ecdsa.PrivateKey)
	a.pool.AddCert(a.cert)
	return a
}

// issue signs a certificate. The first one is the CA's own.
func (a *testCA) issue(x *x509.Certificate) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	x.SerialNumber, x.Subject = big.NewInt(time.Now().UnixNano()), pkix.Name{CommonName: "test"}
	x.NotBefore, x.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = x, key
	}
	der, err := x509.CreateCertificate(rand.Reader, x, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// With Config.TLS, the client can call, stream and fail over to nodes whose listeners require
// client certificates.
func TestClientTLS(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	serves := &tls.Config{NextProtos: []string{"h2", "http/1.1"}, ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert, Certificates: []tls.Certificate{
		ca.issue(&x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})}}
	c := realtime.Start(t, 3, func(cfg *node.Config) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg.APIListener = tls.NewListener(l, serves)
	})
	c.AwaitAPIAddrs()
	lost := c.Nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	lines := false
	dial := func(url string, with *tls.Config) *client.Client {
		cl, err := client.New(client.Config{URLs: []string{url}, TLS: with, Lines: lines})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}
	mine := ca.issue(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	knows := &tls.Config{RootCAs: ca.pool, Certificates: []tls.Certificate{mine}}
	cl := dial(lost.APIAddr(), knows) // the scheme defaults to https
	s := dial("https://"+lost.APIAddr(), knows).Submitter()
	defer s.Close()
	lines = true // for the agent and the untrusted clients
	stop := realtime.StartWorker(t, dial("https://"+lost.APIAddr(), knows), client.WorkConfig{Manifest: realtime.Manifest("w", 4, "do:it"),
		Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
	await := realtime.WatchSubmits(ctx, t, dial("https://"+lost.APIAddr(), knows))
	round := func() {
		t.Helper()
		v, err := cl.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"})
		if err != nil {
			t.Fatal(err)
		}
		list, err := s.Submit(ctx, []api.TaskSpec{{Action: "do", Target: "it"}})
		if err != nil || list[0].Error != nil {
			t.Fatal(list, err)
		}
		for _, id := range []string{v.TaskID, list[0].TaskID} {
			if task, err := cl.Wait(ctx, id); err != nil || task.State != "completed" {
				t.Fatalf("%s %s: %v", id, task.State, err)
			}
		}
		await(list[0].TaskID)
	}
	round()
	for what, with := range map[string]*tls.Config{"an unknown CA": {Certificates: knows.Certificates}, "no client's certificate": {RootCAs: ca.pool},
		"another name": {RootCAs: ca.pool, Certificates: knows.Certificates, ServerName: "elsewhere"}} {
		untrusted(ctx, t, what, dial(lost.APIAddr(), with))
	}
	c.Nodes = c.Nodes[1:]
	if err := lost.Close(); err != nil {
		t.Error(err)
	}
	round()
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// untrusted checks that every kind of request fails with untrusted_node.
func untrusted(ctx context.Context, t *testing.T, what string, c *client.Client) {
	t.Helper()
	check := func(how string, err error) {
		t.Helper()
		var e *api.Error
		if !errors.As(err, &e) || e.Code != "untrusted_node" || e.Layer != 2 || e.Hint == "" {
			t.Errorf("%s: %s: %v", what, how, err)
		}
	}
	_, err := c.Cluster(ctx)
	check("a call", err)
	check("events", c.Events(ctx, "", func(api.Event) error { return nil }))
	check("work", c.Work(ctx, realtime.Manifest("x", 1, "do:it"), func(context.Context, *client.Task) (any, error) { return nil, nil }))
	s := c.Submitter()
	defer s.Close()
	_, err = s.Submit(ctx, []api.TaskSpec{{Action: "do", Target: "it"}})
	check("submits", err)
}

// pemFile writes a certificate or key as a PEM file and returns its path.
func pemFile(t *testing.T, dir, name, kind string, der []byte) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A client certificate determines the caller's name, whatever the request claims. A client without
// one is rejected.
func TestCertificateIdentifiesCaller(t *testing.T) {
	t.Parallel()
	ca, dir := newTestCA(t), t.TempDir()
	own := ca.issue(&x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	c := realtime.Start(t, 1, func(cfg *node.Config) {
		realtime.Single(cfg)
		cfg.TLSCert, cfg.TLSKey = pemFile(t, dir, "cert", "CERTIFICATE", own.Certificate[0]), pemFile(t, dir, "key", "PRIVATE KEY", key)
		cfg.TLSCA = pemFile(t, dir, "ca", "CERTIFICATE", ca.cert.Raw)
	})
	url := "https://" + c.Nodes[0].APIAddr()
	if _, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.pool}}}).Get(url + "/readyz"); err == nil {
		t.Error("a client without a certificate was accepted")
	}
	with := &tls.Config{RootCAs: ca.pool, Certificates: []tls.Certificate{ca.issue(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})}}
	cl, err := client.New(client.Config{URLs: []string{url}, TLS: with, Actor: "somebody else"})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	v, err := cl.Submit(t.Context(), api.TaskSpec{Action: "pay", Target: "bill", Approval: []byte(`{"approvers":1}`)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Approve(t.Context(), v.TaskID, api.Judgement{By: "a third one"}); realtime.Code(err) != "self_approval" {
		t.Errorf("submitter approving under another name: %v", err)
	}
	p, err := c.Nodes[0].Audit(t.Context(), api.AuditFilter{Shard: -1, TaskID: v.TaskID})
	if err != nil || len(p.Records) == 0 || p.Records[0].Actor != "test" {
		t.Errorf("%+v, %v", p.Records, err)
	}
}
