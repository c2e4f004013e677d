package sites

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/client"
)

// hubHost is the name of all the hub's nodes in the network of proxies.
const hubHost = "hub"

// hub is the central cluster, and owns its sites.
type hub struct {
	cfg       Config
	cluster   *proc.Cluster
	login     client.Config
	admin     *client.Client
	authority string
	network   *faultnet.Network
	sites     []*site // one for each goroutine of runLocalCases

	// stable is held for writing during a fault of the hub, and for reading by the steps that depend on its speed.
	stable sync.RWMutex

	mu     sync.Mutex // guards the fields below
	all    []*site    // includes those that were replaced after a violation
	faults map[string]int
}

func startHub(ctx context.Context, cfg Config) (_ *hub, err error) {
	h := &hub{cfg: cfg, faults: map[string]int{}, sites: make([]*site, cfg.Sites)}
	if h.cluster, err = proc.New(proc.Config{Binary: cfg.Binary, Shards: cfg.Shards, Secure: true, Keep: cfg.Keep}); err != nil {
		return nil, err
	}
	h.network = faultnet.New(nil) // each uplink knows its source
	defer func() {
		if err != nil {
			h.close()
		}
	}()
	if err := errors.Join(setClocks(h.cluster, 0), start(ctx, h.cluster)); err != nil {
		return nil, err
	}
	h.login, err = h.cluster.Client(ctx, "operator", api.RoleAdmin)
	if err != nil {
		return nil, err
	}
	if h.admin, err = client.New(h.login); err != nil {
		return nil, err
	}
	status, err := h.admin.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	h.authority = status.Authority
	errs := make([]error, len(h.sites))
	var starting sync.WaitGroup
	for i := range h.sites {
		starting.Go(func() { h.sites[i], errs[i] = h.addSite(ctx, fmt.Sprint("shop-", i+1)) })
	}
	starting.Wait()
	return h, errors.Join(errs...)
}

func (h *hub) close() {
	for _, s := range h.all {
		s.close()
	}
	if h.admin != nil {
		h.admin.Close()
	}
	h.network.Close()
	h.cluster.Close()
}

// count records a fault for the report.
func (h *hub) count(fault string, times int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults[fault] += times
}

// fail runs a fault of the hub's nodes, one at a time, and then starts those that are down.
func (h *hub) fail(ctx context.Context, name string, fault func() error) error {
	h.stable.Lock()
	defer h.stable.Unlock()
	h.count(name, 1)
	h.mu.Lock()
	for _, s := range h.all {
		s.atHub.Faults.Note()
	}
	h.mu.Unlock()
	return errors.Join(fault(), start(ctx, h.cluster))
}

func (h *hub) killLeader(ctx context.Context, shard uint32) error {
	return h.fail(ctx, "kill leader", func() error {
		_, err := driver.KillLeader(ctx, h.cluster, shard)
		return err
	})
}

func (h *hub) killAll(ctx context.Context) error {
	return h.fail(ctx, "kill hub", func() error {
		kill(h.cluster)
		return nil
	})
}

// setClocks sets how far the clocks of a stopped cluster's nodes are ahead.
func setClocks(c *proc.Cluster, offset time.Duration) error {
	file := filepath.Join(c.Dir(), "clock")
	for _, n := range c.Nodes() {
		n.Args = []string{"--clock-offset-file", file}
	}
	return os.WriteFile(file, []byte(offset.String()), 0o600)
}

func kill(c *proc.Cluster) {
	for _, n := range c.Nodes() {
		n.Kill()
	}
}

// start starts the nodes that are down, and waits until the cluster works.
func start(ctx context.Context, c *proc.Cluster) error {
	for _, n := range c.Nodes() {
		if n.Running() {
			continue
		}
		if p := n.Process(); p != nil && p.ExitCode() > 0 {
			return fmt.Errorf("%s has exited by itself: %s", n.ID, proc.LogTail(n.Log(), logTailBytes))
		}
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.AwaitFormed(ctx)
}

// backUp returns a step that writes a backup, and stores its path.
func backUp(c *proc.Cluster, admin *client.Client, path *string) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		*path, _, err = backup.Write(ctx, admin, c.Dir(), time.Now())
		return err
	}
}

// restore kills a cluster's nodes, and replaces their data with that of a backup.
func restore(ctx context.Context, c *proc.Cluster, path string) error {
	kill(c)
	dir := filepath.Join(c.Dir(), "restored")
	args := []string{"restore", path, "--data-dir", dir}
	for _, n := range c.Nodes() {
		args = append(args, "--member", n.ID+"="+n.Peer)
	}
	p, err := c.Spawn("restore", args...)
	if err != nil {
		return err
	}
	if code, err := p.Wait(ctx); code != 0 {
		return errors.Join(err, fmt.Errorf("quorate restore: %s", proc.LogTail(p.Log, logTailBytes)))
	}
	for _, n := range c.Nodes() {
		restored := dir
		if len(c.Nodes()) > 1 {
			restored = filepath.Join(dir, n.ID)
		}
		if err := errors.Join(os.RemoveAll(n.Data), os.Rename(restored, n.Data)); err != nil {
			return err
		}
	}
	return nil
}
