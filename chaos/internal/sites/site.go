package sites

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

const (
	logTailBytes = 2048
	// maxPayload admits the results that fill a site's disk.
	maxPayload = 1 << 20
)

// site is an edge node with its link. One case at a time uses it.
type site struct {
	name          string
	hub           *hub
	device        *proc.Cluster
	link          *proc.Process
	linkBinary    string // default: that of the device
	file          link.File
	atHub, atSite *crossing.End
}

// addSite enrols a site, and starts its node and its link.
func (h *hub) addSite(ctx context.Context, name string) (*site, error) {
	s := &site{name: name, hub: h, atHub: &crossing.End{Client: h.admin, Fleet: name}, atSite: &crossing.End{Fleet: api.DefaultFleet}}
	h.mu.Lock()
	h.all = append(h.all, s)
	h.mu.Unlock()
	added, err := h.admin.AddSite(ctx, api.NewSite{Name: name, Pools: []string{crossing.Pool}, AutoApprove: strings.Split(crossing.Effects, ",")})
	if err != nil {
		return nil, err
	}
	s.file = link.File{Site: name, Token: added.Token, Authority: h.authority}
	for _, n := range h.cluster.Nodes() {
		front, err := h.network.Uplink(name, hubHost, n.API)
		if err != nil {
			return nil, err
		}
		s.file.Addresses = append(s.file.Addresses, "https://"+front)
	}
	if s.device, err = s.newDevice(name); err != nil {
		return nil, err
	}
	if s.atSite.Client, err = client.New(client.Config{URLs: s.device.URLs()}); err != nil {
		return nil, err
	}
	if err := start(ctx, s.device); err != nil {
		return nil, err
	}
	return s, s.restartLink(ctx)
}

// newDevice prepares an edge node in a directory of its own.
func (s *site) newDevice(dirName string) (*proc.Cluster, error) {
	dir := filepath.Join(s.hub.cluster.Dir(), dirName)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	device, err := proc.New(proc.Config{Binary: s.hub.cfg.Binary, Dir: dir, Nodes: 1, Shards: 1, Cluster: s.hub.cluster.Name() + "-" + s.name,
		Args: []string{"--preset", "edge", "--auto-approve", crossing.Effects, "--disk-policy", "prune",
			"--disk-budget", fmt.Sprint(node.MinDiskBudget), "--max-payload", fmt.Sprint(maxPayload)}})
	if err != nil {
		return nil, err
	}
	return device, setClocks(device, 0)
}

func (s *site) close() {
	if s.atSite.Client != nil {
		s.atSite.Client.Close()
	}
	if s.device != nil {
		s.device.Close()
	}
}

// spawnLink starts a link with the site's file on a device.
func (s *site) spawnLink(device *proc.Cluster) (*proc.Process, error) {
	path := filepath.Join(device.Dir(), "site.link")
	content, _ := json.Marshal(s.file) // cannot fail
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return nil, err
	}
	return device.SpawnBinary(cmp.Or(s.linkBinary, device.Binary()), "link", "link", "run", path, "--take", crossing.Take, "--send", crossing.Send, "--api", device.URLs()[0])
}

// checkRunning returns an error if the node or the link has exited.
func (s *site) checkRunning() error {
	for _, p := range []*proc.Process{s.link, s.device.Nodes()[0].Process()} {
		if !p.Running() {
			return fmt.Errorf("%s of %s has exited by itself: %s", p.Name, s.name, proc.LogTail(p.Log, logTailBytes))
		}
	}
	return s.device.ContainedPanics()
}

// restartLink kills the link, if there is one, and starts another.
func (s *site) restartLink(context.Context) (err error) {
	if s.link != nil {
		s.hub.count("kill link", 1)
		s.link.Kill()
		if s.link.ExitCode() >= 0 {
			return s.checkRunning()
		}
	}
	s.link, err = s.spawnLink(s.device)
	return err
}

// fail kills the site's node, calls change, and starts the node again.
func (s *site) fail(ctx context.Context, name string, change func() error) error {
	s.hub.count(name, 1)
	s.atSite.Faults.Note()
	kill(s.device)
	return errors.Join(change(), start(ctx, s.device))
}

func (s *site) killNode(ctx context.Context) error {
	return s.fail(ctx, "kill site", func() error { return nil })
}

// replaceDisk gives the site an empty disk and a new link file, as new hardware would have.
func (s *site) replaceDisk(ctx context.Context) error {
	s.link.Kill()
	return s.fail(ctx, "wipe site", func() error {
		return errors.Join(os.RemoveAll(s.device.Nodes()[0].Data), crossing.Retry(ctx, func() error {
			replaced, err := s.hub.admin.ReplaceSite(ctx, s.name)
			s.file.Token = replaced.Token
			return err
		}), s.restartLink(ctx))
	})
}

// silence holds the link's traffic in both directions, without an error, until heal is called or the case ends.
func (t *trial) silence(s *site) (heal func()) {
	t.hub.count("silence", 1)
	outbound, inbound := t.hub.network.Cut(s.name, hubHost), t.hub.network.Cut(hubHost, s.name)
	heal = sync.OnceFunc(func() {
		outbound()
		inbound()
	})
	t.cleanups = append(t.cleanups, heal)
	return heal
}
