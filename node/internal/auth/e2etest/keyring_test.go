//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// No request fails during a key rotation. Clients that pinned the old CA and restarted nodes both
// move to the new one.
func TestKeyRotationUnderLoad(t *testing.T) {
	t.Parallel()
	c := realtime.StartSecure(t, 3)
	ctx := t.Context()
	ann, _ := c.As(1, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter, api.RoleAgent}})
	stop := realtime.StartWorker(t, ann, client.WorkConfig{Manifest: realtime.Manifest("w", 4, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
	defer stop()
	before := realtime.RingOf(c.Nodes[0]).Authority()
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
		x, err := c.Admin.RotateKey(ctx)
		if err != nil || x.Stage == api.KeyDone {
			t.Fatalf("%+v, %v", x, err)
		}
		c.AwaitKeyRotation()
	}
	after := realtime.RingOf(c.Nodes[0]).Authority()
	if after == before {
		t.Fatal("the key is the same")
	}
	old := c.With(2, "") // pins the new CA
	if _, err := old.Cluster(ctx); realtime.Code(err) != "token_missing" {
		t.Error(err)
	}
	again := realtime.ConfigOf(c.Nodes[2])
	if err := c.Nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	again.ClusterKey, again.APIListener = nil, nil
	n, err := node.Open(again)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[2] = n
	c.Eventually("it is a member again", n.Ready)
	if realtime.RingOf(n).Authority() != after {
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
	c := realtime.StartSecure(t, 3)
	again := realtime.ConfigOf(c.Nodes[2])
	if err := c.Nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	x, err := c.Admin.RotateKey(t.Context())
	if err != nil || x.Stage != api.KeySpread {
		t.Fatalf("%+v, %v", x, err)
	}
	if x, err = c.Admin.RotateKey(t.Context()); err != nil { // can restart, because the first new key is not in use yet
		t.Fatal(err)
	}
	c.Eventually("the doctor names it", func() error {
		d, err := c.Admin.Doctor(t.Context())
		for _, check := range d.Checks {
			if check.Name == "cluster key" && strings.Contains(check.Detail, again.NodeID) {
				return nil
			}
		}
		return errors.Join(errors.New("not yet"), err)
	})
	again.APIListener = nil
	if c.Nodes[2], err = node.Open(again); err != nil {
		t.Fatal(err)
	}
	if now := c.AwaitKeyRotation(); now != x.Authority {
		t.Errorf("%s, want %s", now, x.Authority)
	}
}

// An invitation enrolls one specific node, once.
func TestRemovalCancelsAnInvitation(t *testing.T) {
	t.Parallel()
	c := realtime.StartSecure(t, 1)
	ctx := t.Context()
	c.Eventually("it is admitted", func() error { _, err := c.Admin.AddNode(ctx, "n2", ""); return err })
	x, err := c.Admin.InviteNode(ctx, "n2")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.ChangeNode(ctx, "n2", "remove"); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Enrol(ctx, t.TempDir(), x.Token); realtime.Code(err) != "not_invited" {
		t.Errorf("joining after the removal: %v", err)
	}
}

func TestInvitedNode(t *testing.T) {
	t.Parallel()
	c := realtime.StartSecure(t, 3)
	ctx := t.Context()
	if _, err := c.Admin.InviteNode(ctx, "n4"); realtime.Code(err) != "not_invited" {
		t.Errorf("inviting an unadmitted node: %v", err)
	}
	c.Eventually("it is admitted", func() error { _, err := c.Admin.AddNode(ctx, "n4", ""); return err })
	lost, err := c.Admin.InviteNode(ctx, "n4")
	if err != nil {
		t.Fatal(err)
	}
	x, err := c.Admin.InviteNode(ctx, "n4")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "n4")
	for text, want := range map[string]string{lost.Token: "token_refused", x.Token[:40]: "invalid invitation", "hello": "invalid invitation", "": "invalid invitation"} {
		if _, err := node.Enrol(ctx, dir, text); err == nil || realtime.Code(err) != want && !strings.Contains(err.Error(), want) {
			t.Errorf("%.20s: %v, want %s", text, err, want)
		}
	}
	e, err := node.Enrol(ctx, dir, " "+x.Token+"\r\n")
	if err != nil || e.NodeID != "n4" {
		t.Fatalf("%+v, %v", e, err)
	}
	if _, err := node.Enrol(ctx, filepath.Join(t.TempDir(), "other"), x.Token); realtime.Code(err) != "token_refused" {
		t.Errorf("a second time: %v", err)
	}
	if _, err := node.Enrol(ctx, dir, x.Token); err == nil || !strings.Contains(err.Error(), "already contains a node's data") {
		t.Error(err)
	}
	cfg := node.Config{DataDir: dir, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Logger: realtime.MemberLogger(t)}
	realtime.QuickHealth(&cfg)
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes, n)
	c.Eventually("it is a member", n.Ready)
	if _, err := c.With(3, "").Cluster(ctx); realtime.Code(err) != "token_missing" {
		t.Errorf("request without a token: %v", err)
	}
}
