package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// awaitKeyRotation waits until a key rotation is done and returns the new CA fingerprint.
func (c *secureCluster) awaitKeyRotation() string {
	c.t.Helper()
	var x api.KeyRotation
	c.eventually("the key rotation", func() (err error) {
		if x, err = c.admin.KeyRotation(c.t.Context()); err == nil && x.Stage != api.KeyDone {
			err = fmt.Errorf("%+v", x)
		}
		return err
	})
	return x.Authority
}

// No request fails during a key rotation. Clients that pinned the old CA and restarted nodes both
// move to the new one.
func TestKeyRotationUnderLoad(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 3)
	ctx := t.Context()
	ann, _ := c.as(1, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter, api.RoleAgent}})
	stop := startWorker(t, ann, client.WorkConfig{Manifest: manifest("w", 4, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
	defer stop()
	before := c.nodes[0].cfg.ring.Authority()
	var done atomic.Int64
	ended, cancel := context.WithCancel(ctx)
	failed := make(chan error, 1)
	go func() {
		for ended.Err() == nil {
			v, err := ann.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"})
			if err == nil {
				_, err = ann.Wait(ctx, v.TaskID)
			}
			if err != nil {
				failed <- err
				return
			}
			done.Add(1)
		}
		failed <- nil
	}()
	for range 2 { // two rotations, so three CAs
		x, err := c.admin.RotateKey(ctx)
		if err != nil || x.Stage == api.KeyDone {
			t.Fatalf("%+v, %v", x, err)
		}
		c.awaitKeyRotation()
	}
	after := c.nodes[0].cfg.ring.Authority()
	if after == before {
		t.Fatal("the key is the same")
	}
	old := c.with(2, "") // pins the new CA
	if _, err := old.Cluster(ctx); code(err) != "token_missing" {
		t.Error(err)
	}
	again := c.nodes[2].cfg
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	again.ClusterKey, again.APIListener = nil, nil
	n, err := Open(again)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[2] = n
	c.eventually("it is a member again", n.Ready)
	if n.cfg.ring.Authority() != after {
		t.Error("a node that was started again has another key")
	}
	cancel()
	if err := <-failed; err != nil || done.Load() == 0 {
		t.Errorf("%d tasks, %v", done.Load(), err)
	}
}

// A rotation waits for an absent member, and Doctor names it.
func TestKeyRotationWaitsForAllMembers(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 3)
	again := c.nodes[2].cfg
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	x, err := c.admin.RotateKey(t.Context())
	if err != nil || x.Stage != api.KeySpread {
		t.Fatalf("%+v, %v", x, err)
	}
	if x, err = c.admin.RotateKey(t.Context()); err != nil { // can restart, because the first new key is not in use yet
		t.Fatal(err)
	}
	c.eventually("the doctor names it", func() error {
		d, err := c.admin.Doctor(t.Context())
		for _, check := range d.Checks {
			if check.Name == "cluster key" && strings.Contains(check.Detail, again.NodeID) {
				return nil
			}
		}
		return errors.Join(errors.New("not yet"), err)
	})
	again.APIListener = nil
	if c.nodes[2], err = Open(again); err != nil {
		t.Fatal(err)
	}
	if now := c.awaitKeyRotation(); now != x.Authority {
		t.Errorf("%s, want %s", now, x.Authority)
	}
}

// An invitation enrolls one specific node, once.
func TestRemovalCancelsAnInvitation(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 1)
	ctx := t.Context()
	c.eventually("it is admitted", func() error { _, err := c.admin.AddNode(ctx, "n2", ""); return err })
	x, err := c.admin.InviteNode(ctx, "n2")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.admin.ChangeNode(ctx, "n2", "remove"); err != nil {
		t.Fatal(err)
	}
	if _, err := Enrol(ctx, t.TempDir(), x.Token); code(err) != "not_invited" {
		t.Errorf("joining after the removal: %v", err)
	}
}

func TestInvitedNode(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 3)
	ctx := t.Context()
	if _, err := c.admin.InviteNode(ctx, "n4"); code(err) != "not_invited" {
		t.Errorf("inviting an unadmitted node: %v", err)
	}
	c.eventually("it is admitted", func() error { _, err := c.admin.AddNode(ctx, "n4", ""); return err })
	lost, err := c.admin.InviteNode(ctx, "n4")
	if err != nil {
		t.Fatal(err)
	}
	x, err := c.admin.InviteNode(ctx, "n4")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "n4")
	for text, want := range map[string]string{lost.Token: "token_refused", x.Token[:40]: "invalid invitation", "hello": "invalid invitation", "": "invalid invitation"} {
		if _, err := Enrol(ctx, dir, text); err == nil || code(err) != want && !strings.Contains(err.Error(), want) {
			t.Errorf("%.20s: %v, want %s", text, err, want)
		}
	}
	e, err := Enrol(ctx, dir, " "+x.Token+"\r\n")
	if err != nil || e.NodeID != "n4" {
		t.Fatalf("%+v, %v", e, err)
	}
	if _, err := Enrol(ctx, filepath.Join(t.TempDir(), "other"), x.Token); code(err) != "token_refused" {
		t.Errorf("a second time: %v", err)
	}
	if _, err := Enrol(ctx, dir, x.Token); err == nil || !strings.Contains(err.Error(), "already contains a node's data") {
		t.Error(err)
	}
	cfg := Config{DataDir: dir, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Logger: memberLogger(t)}
	quickHealth(&cfg)
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	c.eventually("it is a member", n.Ready)
	if _, err := c.with(3, "").Cluster(ctx); code(err) != "token_missing" {
		t.Errorf("request without a token: %v", err)
	}
}
