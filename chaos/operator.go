package chaos

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/node/api"
)

// rotate replaces the cluster key and waits until the old one is invalid.
func (n *nemesis) rotate(ctx context.Context) error {
	if err := n.target.RotateKey(ctx); err != nil {
		return err
	}
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		r, err := n.admin.KeyRotation(ctx)
		if err == nil && r.Stage != api.KeyDone {
			err = fmt.Errorf("the key rotation waits for %v", r.WaitsFor)
		}
		return err
	})
}

// addNode starts a new node and waits until it is a member.
func (n *nemesis) addNode(ctx context.Context) (string, error) {
	n.added++
	id := fmt.Sprint("n", len(n.ids)+n.added)
	if _, err := n.admin.AddNode(ctx, id, ""); err != nil {
		return "", err
	}
	if err := n.target.Start(id); err != nil {
		return "", err
	}
	return id, n.awaitMembership(ctx, id, "member")
}

// replaceMember adds a node and removes the i-th member.
func (n *nemesis) replaceMember(ctx context.Context, i int) error {
	old := n.ids[i]
	id, err := n.addNode(ctx)
	if err != nil {
		return err
	}
	if n.processes != nil {
		n.processes.expectExit(old) // a removed node stops by itself
		delete(n.processes.advertised, old)
	}
	if _, err := n.admin.ChangeNode(ctx, old, "remove"); err != nil {
		return err
	}
	n.replace(i, id)
	defer n.target.Kill(old)
	return n.awaitMembership(ctx, old, "removed")
}

func (n *nemesis) awaitMembership(ctx context.Context, id, state string) error {
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		list, err := n.admin.Nodes(ctx)
		if err == nil && !slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == id && x.State == state }) {
			err = fmt.Errorf("%s did not reach the state %s: %+v", id, state, list.Nodes)
		}
		return err
	})
}

// restore kills the cluster and restores a backup that was taken before the latest effects. It then adds a
// node and checks that all nodes require a token.
func (n *nemesis) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finalReadWait+2*n.cfg.Drain)
	defer cancel()
	var path string
	backup := func(ctx context.Context) (err error) {
		path, err = n.target.Backup(ctx)
		return err
	}
	err := n.workload.AcrossRestore(ctx, backup, func(ctx context.Context) error {
		n.progress.Printf("restoring a backup")
		for _, id := range n.ids {
			n.target.Kill(id)
		}
		if err := n.target.Restore(ctx, path, n.ids); err != nil {
			return err
		}
		return n.awaitReady(ctx)
	})
	if err != nil {
		return err
	}
	added, err := n.addNode(ctx)
	if err != nil {
		return err
	}
	for _, id := range append([]string{added}, n.ids...) {
		if err := n.workload.ProbeAuthentication(ctx, id, n.target.Nodes()[id]); err != nil {
			return err
		}
	}
	return nil
}
