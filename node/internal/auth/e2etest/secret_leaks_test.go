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
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Tokens and the cluster key appear in no log, record, error, profile, backup or file, except for
// the key file, which only its owner can read.
func TestSecretsStaySecret(t *testing.T) {
	t.Parallel()
	var log realtime.SyncBuffer
	key := node.NewClusterKey()
	c := &realtime.SecureCluster{Cluster: realtime.Start(t, 1, func(cfg *node.Config) {
		realtime.Single(cfg)
		cfg.ClusterKey, cfg.Logger = key, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})}
	c.Admin = c.Socket(0)
	ctx, n := t.Context(), c.Nodes[0]
	ann, made := c.As(0, api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
	said := map[string][]byte{}
	if _, err := ann.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"}); err != nil {
		t.Fatal(err)
	}
	wrong := made.Token[:len(made.Token)-1] + "7"
	_, err := c.With(0, wrong).Cluster(ctx)
	said["the error of a client"] = []byte(fmt.Sprintf("%v %+v", err, err))
	conf, err := authority.Pin(realtime.RingOf(n).Authority())
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer web.CloseIdleConnections()
	for _, path := range []string{"/v1/cluster", "/v1/audit/export", "/v1/audit", "/v1/doctor", "/v1/tokens", "/metrics", "/v1/backup/0", "/v1/backup/1", "/v1/nope"} {
		for _, token := range []string{made.Token, wrong} {
			r, err := http.NewRequestWithContext(ctx, "GET", "https://"+n.APIAddr()+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Authorization", "Bearer "+token)
			resp, err := web.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			b, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil {
				t.Fatal(path, err)
			}
			said[path+" "+resp.Status] = b
		}
	}
	for _, name := range []string{"goroutine", "heap"} {
		var b bytes.Buffer
		if err := pprof.Lookup(name).WriteTo(&b, 1); err != nil {
			t.Fatal(err)
		}
		said["profile "+name] = b.Bytes()
	}
	said["the log"] = []byte(log.String())
	filesOf(t, realtime.ConfigOf(n).DataDir, said)
	secrets := []string{strings.TrimPrefix(made.Token, "qrt_")[:40], string(key)[30:60]}
	for where, b := range said {
		for _, s := range secrets {
			if bytes.Contains(b, []byte(s)) {
				t.Errorf("%s has a secret", where)
			}
		}
	}
}

// filesOf adds the contents of all files in a data directory to said, except for the key file.
func filesOf(t *testing.T, dir string, said map[string][]byte) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if d.Name() == security.KeyFile {
			if st, err := d.Info(); err != nil || st.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v, %v", path, st.Mode(), err)
			}
			return nil
		}
		b, err := os.ReadFile(path)
		said[path] = b
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
