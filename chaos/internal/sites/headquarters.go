package sites

// This file has the cases in which the hub's operator acts on all sites.

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// command runs the CLI on the hub's admin socket, and returns its output.
func (h *hub) command(ctx context.Context, args ...string) (string, error) {
	socket := "unix:" + filepath.Join(h.cluster.Nodes()[0].Data, "admin.sock")
	p, err := h.cluster.Spawn("operator", append(args, "--api", socket)...)
	if err != nil {
		return "", err
	}
	code, err := p.Wait(ctx)
	output := proc.LogTail(p.Log, logTailBytes)
	if code != 0 {
		err = errors.Join(err, fmt.Errorf("quorate %s: %s", strings.Join(args, " "), output))
	}
	return string(output), err
}

// rotateKey replaces the hub's cluster key.
func (h *hub) rotateKey(ctx context.Context) error {
	h.count("rotate key", 1)
	key := node.NewClusterKey()
	return errors.Join(h.cluster.SetKey(key), crossing.Retry(ctx, func() error {
		rotation, err := h.admin.RotateKeyTo(ctx, key)
		if err == nil && rotation.Stage != api.KeyDone {
			err = errors.New("the rotation is in the stage " + rotation.Stage)
		}
		return err
	}))
}

// rotatedSecrets rotates the cluster key and the sites' tokens, and restores a backup that lacks the new tokens.
func rotatedSecrets(t *trial) {
	const rotations = 9 // more than a default certificate chain covers
	h := t.hub
	for range rotations {
		t.do("rotate the cluster key", h.rotateKey)
	}
	var backup string
	t.await("the hub has a backup", backUp(h.cluster, h.admin, &backup))
	dir := filepath.Join(h.cluster.Dir(), "links")
	siteCommand := func(args ...string) {
		t.do("site "+args[0], func(ctx context.Context) error {
			_, err := h.command(ctx, append(append([]string{"site"}, args...), "--out", dir)...)
			return err
		})
	}
	for _, s := range t.sites {
		siteCommand("rotate", s.name, "--address", strings.Join(s.file.Addresses, ","))
		siteCommand("rotate", s.name) // it must remember the addresses
		t.do("restart the link with its first file", s.restartLink)
		t.submit(s, up(5, 0))
	}
	for _, l := range t.loads {
		t.await("the tasks have crossed", l.Copied)
	}
	t.do("restore the hub", func(ctx context.Context) error {
		return h.fail(ctx, "restore hub", func() error { return restore(ctx, h.cluster, backup) })
	})
	for _, s := range t.sites {
		siteCommand("add", s.name, "--reuse")
		t.do("install the new file", func(ctx context.Context) error {
			file, err := link.ReadFile(filepath.Join(dir, s.name+".link"))
			if err != nil || !slices.Equal(file.Addresses, s.file.Addresses) {
				return errors.Join(err, fmt.Errorf("it has the addresses %v, want %v", file.Addresses, s.file.Addresses))
			}
			s.file = file
			return s.restartLink(ctx)
		})
		t.submit(s, down(3, 3), up(3, 3))
	}
	t.work(t.loads...)
	t.note = fmt.Sprintf("%d key rotations, new tokens and a restore", rotations)
}

// broadcast addresses all sites with one command, while one of them is cut off.
func broadcast(t *trial) {
	ctx, stop := context.WithCancel(t.ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	var names []string
	for _, s := range t.sites {
		names = append(names, s.name)
		workers.Go(func() {
			m := api.Manifest{AgentID: "roll-call", Capabilities: []api.Capability{{Action: "count", Target: "sites"}}}
			// If it fails, the summary stays incomplete.
			_ = s.atSite.Client.Work(ctx, m, func(context.Context, *client.Task) (any, error) { return s.name, nil })
		})
	}
	awaitCompleted := func(count int) {
		t.await("the summary has the results", func(ctx context.Context) error {
			output, err := t.hub.command(ctx, "submit", "count:sites", "--sites", strings.Join(names, ","), "--key", "roll-call")
			if want := fmt.Sprintf("total %d: %d completed", len(names), count); err == nil && count > 0 && !strings.Contains(output, want) {
				err = fmt.Errorf("got %s, want %s", output, want)
			}
			return err
		})
	}
	heal := t.silence(t.site)
	awaitCompleted(len(names) - 1)
	heal()
	awaitCompleted(len(names))
	for _, s := range t.sites {
		t.await("both clusters list the link", s.checkListed)
	}
	t.note = fmt.Sprintf("%d results in one summary", len(names))
}

// checkListed returns an error unless the hub and the device both list the site as online, with its version.
func (s *site) checkListed(ctx context.Context) error {
	for _, end := range []*crossing.End{s.atHub, s.atSite} {
		list, err := end.Client.Sites(ctx)
		isListed := func(x api.Site) bool { return x.Name == s.name && x.State == api.SiteOnline && x.Version != "" }
		if !slices.ContainsFunc(append(list.Sites, list.Links...), isListed) {
			return errors.Join(err, fmt.Errorf("%s is not online with a version in %+v", s.name, list))
		}
	}
	return nil
}
