//go:build e2e

package e2etest_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// upstreamSecret is the test secret, which must not appear in any file.
const upstreamSecret = "s3cr3t-of-the-upstream-0123456789"

func github(origin string) api.NewCredential {
	return api.NewCredential{Name: "github", Origin: origin, Header: "Authorization: Bearer @-", Secret: upstreamSecret, Allow: []string{"GET /repos/**"}}
}

// caller is a plain HTTP client of one node.
type caller struct {
	*http.Client
	base string
}

func https(c *realtime.SecureCluster, i int) *caller {
	c.T.Helper()
	conf, err := authority.Pin(realtime.RingOf(c.Nodes[i]).Authority())
	if err != nil {
		c.T.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: conf, MaxIdleConnsPerHost: 64}
	c.T.Cleanup(tr.CloseIdleConnections)
	return &caller{&http.Client{Transport: tr, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, "https://" + c.Nodes[i].APIAddr()}
}

// ask sends a request with a token and additional headers, given as name-value pairs.
func (x *caller) ask(t *testing.T, method, path, token, body string, header ...string) (status int, answer string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, x.base+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	resp, err := x.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		b = append(b, " (cut: "+err.Error()+")"...)
	}
	return resp.StatusCode, string(b)
}

// checkSecretNotOnDisk checks that no file under dir contains the secret.
func checkSecretNotOnDisk(t *testing.T, dir string) {
	t.Helper()
	files := 0
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(p)
		if files++; bytes.Contains(b, []byte(upstreamSecret)) {
			t.Errorf("%s has the secret", p)
		}
		return err
	})
	if err != nil || files == 0 {
		t.Errorf("%d files, %v", files, err)
	}
}

// A secret is encrypted before it is stored and survives a key rotation. A cluster restored with
// another key cannot use it and reports that.
func TestCredentialsAreEncrypted(t *testing.T) {
	t.Parallel()
	var log realtime.SyncBuffer
	key := node.NewClusterKey()
	c := &realtime.SecureCluster{Cluster: realtime.Start(t, 1, func(cfg *node.Config) {
		realtime.Single(cfg)
		cfg.ClusterKey, cfg.Logger = key, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})}
	c.AwaitAPIAddrs()
	c.Admin = c.Socket(0)
	ctx := t.Context()
	if _, err := c.Admin.PutCredential(ctx, github("https://api.github.example")); err != nil {
		t.Fatal(err)
	}
	x := github("https://elsewhere.example")
	x.Secret = ""
	if _, err := c.Admin.PutCredential(ctx, x); realtime.Code(err) != "invalid_credential" {
		t.Errorf("changing the origin without the secret: %v", err)
	}
	x.Origin, x.While = "https://api.github.example", api.WhileRegistered
	if v, err := c.Admin.PutCredential(ctx, x); err != nil || v.While != api.WhileRegistered {
		t.Errorf("%+v, %v", v, err)
	}
	if _, err := c.Admin.RotateKey(ctx); err != nil {
		t.Fatal(err)
	}
	c.AwaitKeyRotation()
	list, err := c.Admin.Credentials(ctx)
	if err != nil || len(list.Credentials) != 1 || list.Credentials[0].Problem != "" {
		t.Errorf("after a new key: %+v, %v", list, err)
	}
	file, _, err := backup.Write(ctx, c.Admin, t.TempDir(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	now := realtime.RingOf(c.Nodes[0]).Now()
	if err := c.Nodes[0].Close(); err != nil {
		t.Fatal(err)
	}
	c.Nodes = nil
	checkSecretNotOnDisk(t, c.Dir)
	checkSecretNotOnDisk(t, filepath.Dir(file))
	if strings.Contains(log.String(), upstreamSecret) {
		t.Error("the log has the secret")
	}
	for problem, key := range map[string][]byte{"": []byte(now.Keys[0].Text()), "credential_sealed": node.NewClusterKey()} {
		dir := filepath.Join(c.Dir, "again"+problem)
		if _, err := node.Restore(ctx, node.RestoreConfig{Backup: file, DataDir: dir, Now: time.Now(), Members: []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:17701"}}}); err != nil {
			t.Fatal(err)
		}
		n, err := node.Open(node.Config{DataDir: dir, NodeID: "n1", Cluster: c.Name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
			BootstrapExpect: 1, ClusterKey: key, AcceptNewKey: problem != "", Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes = append(c.Nodes, n)
		c.Eventually("the restored cluster knows its credential", func() error {
			x, err := n.Credential(ctx, "github")
			if err == nil && (x.Problem == "") != (problem == "") {
				err = fmt.Errorf("%q, want %q", x.Problem, problem)
			}
			return err
		})
		if k, err := n.KeyRotation(ctx); err != nil || k.Authority != realtime.RingOf(n).Authority() || k.Stage != api.KeyDone {
			t.Errorf("the restored cluster's key is %+v, %v, not its own %s", k, err, realtime.RingOf(n).Authority())
		}
	}
}
