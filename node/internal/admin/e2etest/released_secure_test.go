//go:build e2e

package e2etest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/socket"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// The data of the killed nodes of a release, with a cluster key, opens intact. Each archive
// also has their API responses for tasks, certificates, gates, credentials, rules, tokens,
// documents and records. A later build may only add to these responses. Each release continued
// the cluster of the one before it.
func TestReleasedSecureDataOpens(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"2074e12", "688a257"} {
		t.Run(release, func(t *testing.T) { openSecureData(t, release, 3) })
	}
	t.Run("554ff1b", func(t *testing.T) { checkDurableWorkContinues(openSecureData(t, "554ff1b", 3)) })
	t.Run("e3ee4be", func(t *testing.T) { checkFormat4WorkContinues(openSecureData(t, "e3ee4be", 3)) })
	t.Run("e3ee4be-grown", func(t *testing.T) { checkGrownWorkContinues(openSecureData(t, "e3ee4be-grown", 5)) })
	t.Run("b5ab321a", func(t *testing.T) { checkFormat5WorkContinues(openSecureData(t, "b5ab321a", 3)) })
	t.Run("7b2c5663", func(t *testing.T) { checkFormat6WorkContinues(openSecureData(t, "7b2c5663", 3)) })
	t.Run("fe046e8f", func(t *testing.T) {
		tools := startToolServer(t)
		checkFormat7WorkContinues(openSecureData(t, "fe046e8f", 3, tools.receiveCalls), tools)
	})
	t.Run("356e1cfd", func(t *testing.T) {
		tools := startToolServer(t)
		checkFormat8WorkContinues(openSecureData(t, "356e1cfd", 3, tools.receiveCalls), tools)
	})
}

// openSecureData opens a release's archive. Only one may be open at a time: all have the same cluster
// ID, key and raft IDs, so two would merge if one reused a port that the other remembers.
func openSecureData(t *testing.T, release string, nodes int, changes ...func(*node.Config)) *realtime.SecureCluster {
	c := &realtime.SecureCluster{Cluster: &realtime.Cluster{T: t, Dir: t.TempDir()}}
	t.Cleanup(c.Close)
	unpack(t, "../../../testdata/released/"+release+".tar.zst", c.Dir)
	var was struct {
		Token   string            // bob's token, with the approver role
		Answers map[string]any    // by path
		Zones   map[string]string // by node ID
	}
	key, err := os.ReadFile(filepath.Join(c.Dir, "cluster.key"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(c.Dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(b, &was)
	}
	if err != nil || len(was.Answers) < 30 {
		t.Fatalf("%d answers, %v", len(was.Answers), err)
	}
	released := func(cfg *node.Config) {
		cfg.Cluster, cfg.ClusterKey, cfg.AutoApprove = "released", key, []string{"deploy:auto"}
		cfg.Zone = was.Zones[cfg.NodeID]
		for _, change := range changes {
			change(cfg)
		}
	}
	for range 2 { // the second round opens what this build wrote
		c.Open(nodes, released)
		c.AwaitAPIAddrs()
		for i := range c.Nodes {
			c.Eventually(fmt.Sprintf("n%d answers as before", i+1), func() (err error) {
				for path, answer := range was.Answers {
					err = errors.Join(err, lacks(path, answer, asked(c, i, path)))
				}
				return err
			})
		}
		if v, err := c.Nodes[0].VerifyLedger(t.Context()); err != nil || !v.OK {
			t.Errorf("%+v, %v", v, err)
		}
		if t.Failed() {
			t.FailNow()
		}
		c.Close()
	}
	c.Open(nodes, released)
	c.AwaitAPIAddrs()
	checkSecureDataIsUsable(c, was.Token)
	checkReplicasAgree(c)
	return c
}

// checkReplicasAgree compares the audit logs of each shard's replicas. A node may hold only some shards.
func checkReplicasAgree(c *realtime.SecureCluster) {
	c.T.Helper()
	c.Eventually("equal replicas", func() error {
		heads := map[uint32]api.LedgerHead{}
		for _, n := range c.Nodes {
			v, err := n.VerifyLedger(c.T.Context())
			if err != nil || !v.OK {
				c.T.Fatalf("verifying %s: %+v, %v", n.NodeID(), v.Bad, err)
			}
			for _, head := range v.Heads {
				if want, ok := heads[head.Shard]; ok && head != want {
					return fmt.Errorf("%s has %+v, want %+v", n.NodeID(), head, want)
				}
				heads[head.Shard] = head
			}
		}
		return nil
	})
}

// socketClient returns a client that connects to the admin socket of node i.
func socketClient(c *realtime.SecureCluster, i int) *http.Client {
	tr := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return socket.Dial(ctx, filepath.Join(realtime.ConfigOf(c.Nodes[i]).DataDir, realtime.AdminSocket))
	}}
	return &http.Client{Transport: tr}
}

// asked returns the response of node i to a request on its admin socket.
func asked(c *realtime.SecureCluster, i int, path string) (answer any) {
	c.T.Helper()
	resp, err := socketClient(c, i).Get("http://localhost" + path)
	if err != nil {
		c.T.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	if err != nil {
		c.T.Fatalf("%s: %v\n%s", path, err, b)
	}
	return answer
}

// lacks returns an error for the first value of an old response that is missing or different in the
// new one.
func lacks(at string, was, is any) error {
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for name, x := range was {
			switch name {
			case "ledger_format":
				x = float64(ledger.FormatNow)
			case "step_protocol": // it rises with the ledger format
				x = float64(api.StepProtocol3)
			}
			if err := lacks(at+" ."+name, x, is[name]); err != nil {
				return err
			}
		}
		return nil
	case []any:
		is, _ := is.([]any)
		if len(is) < len(was) {
			return fmt.Errorf("%s has %d of %d: %v", at, len(is), len(was), is)
		}
		for i, x := range was {
			if err := lacks(fmt.Sprintf("%s[%d]", at, i), x, is[i]); err != nil {
				return err
			}
		}
		return nil
	}
	if was != is {
		return fmt.Errorf("%s is %v, was %v", at, is, was)
	}
	return nil
}

// checkSecureDataIsUsable checks that the stored data can still be used.
func checkSecureDataIsUsable(c *realtime.SecureCluster, token string) {
	t, ctx := c.T, c.T.Context()
	t.Helper()
	c.Admin = c.Socket(0)
	page, err := c.Admin.Tasks(ctx, api.TaskFilter{FleetID: "default", Limit: 100})
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]string{}
	for _, x := range page.Tasks {
		ids[x.IdempotencyKey] = x.TaskID
	}
	if x, err := c.With(1, token).Approve(ctx, ids["awaits"], api.Judgement{}); err != nil || len(x.ApprovedBy) != 1 || x.ApprovedBy[0].By != "bob" {
		t.Errorf("approving with a stored token: %+v, %v", x, err)
	}
	if v, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "write", Target: "page", Input: json.RawMessage(`{"for":"done"}`), Description: "a page – with «signs»", IdempotencyKey: "done"}); err != nil || !v.Replayed || v.TaskID != ids["done"] {
		t.Errorf("submitted again: %+v, %v", v, err)
	}
	if _, err := c.Admin.ReleaseAll(ctx, api.ReservationFilter{AgentID: "bea"}, "its hour is over, or nearly"); err != nil {
		t.Error(err)
	}
	r, err := c.Admin.Reserve(ctx, api.NewReservation{AgentID: "eve", FleetID: "eu", Name: "deploy:staging", TTLSeconds: 60}, 0)
	if err != nil || r.Epoch != 2 {
		t.Errorf("reserving after the stored holder: %+v, %v", r, err)
	}
	k := realtime.CoreOf(c.Nodes[2]).Secrets
	github, err := k.Find(ctx, "github")
	if err != nil {
		t.Fatal(err)
	}
	if _, value, _, err := k.Use(github); err != nil || value != "Bearer of-the-released-data" {
		t.Errorf("the credential is sent as %q, %v", value, err)
	}
	c.Register(c.Nodes[2], "eve", "write:summary")
	id := c.Submit(c.Nodes[2], api.TaskSpec{Action: "write", Target: "summary"})
	if v := c.CompleteWith(c.Nodes[2], "eve", c.Lease(c.Nodes[2], "eve", 60), `{"sources":0}`); v.TaskID != id || v.State == "completed" {
		t.Errorf("a result that the stored gate should reject: %+v", v)
	}
}
