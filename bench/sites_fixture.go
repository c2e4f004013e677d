package bench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// The actions of the tasks that cross a link, and their target.
const (
	downAction   = "count"
	effectAction = "dose"
	upAction     = "store"
	siteTarget   = "bench"
)

const (
	hubPool     = "hq"
	hubWorkers  = 2
	siteBatch   = 256             // tasks in one submission or lease
	siteTimeout = 2 * time.Minute // for a connection, for one task, or without progress
)

// siteBench is a hub with its workers, and the sites that a part adds to it.
type siteBench struct {
	cfg       SitesConfig
	hub       *proc.Cluster
	admin     *qclient.Client // of the hub
	authority string
	clusters  []*proc.Cluster // the hub, and a site that is a process

	fail    context.CancelCauseFunc // ends the part
	running sync.WaitGroup          // links and workers
	closers []func()                // run in reverse order, once those have stopped

	mu   sync.Mutex     // guards runs
	runs map[string]int // by idempotency key
}

// site is a cluster that the hub has enrolled.
type site struct {
	client *qclient.Client
	file   link.File

	payloadBytes int // of an input; default harness.SitePayloadBytes
	readings     int // if above 1, an input is a batch of this many readings instead
}

func (b *siteBench) stopWork() {
	b.fail(nil)
	b.running.Wait()
}

func (b *siteBench) close() {
	b.stopWork()
	for _, closer := range slices.Backward(b.closers) {
		closer()
	}
}

// saveProfiles stops the nodes, which write their profiles at shutdown.
func (b *siteBench) saveProfiles(ctx context.Context) (err error) {
	if b.cfg.Profile == "" {
		return nil
	}
	b.stopWork()
	for _, c := range b.clusters {
		err = errors.Join(err, c.Stop(context.WithoutCancel(ctx)))
	}
	return err
}

// profileDir returns the directory for the profiles of a role, or "" for none.
func (b *siteBench) profileDir(role string) string {
	if b.cfg.Profile == "" {
		return ""
	}
	return filepath.Join(b.cfg.Profile, role)
}

// startCluster starts node processes, and returns them with an administrator's client.
func (b *siteBench) startCluster(ctx context.Context, role string, cfg proc.Config) (*proc.Cluster, *qclient.Client, error) {
	cfg.Binary = b.cfg.Binary
	cfg.Shards = -1
	if dir := b.profileDir(role); dir != "" {
		cfg.Args = append(cfg.Args, "--profile", dir)
	}
	cluster, err := proc.Start(ctx, cfg)
	if err != nil {
		return nil, nil, err
	}
	b.closers = append(b.closers, cluster.Close)
	b.clusters = append(b.clusters, cluster)
	login, err := cluster.Client(ctx, "bench-admin", api.RoleAdmin)
	if err != nil {
		return nil, nil, err
	}
	client, err := qclient.New(login)
	if err != nil {
		return nil, nil, err
	}
	b.closers = append(b.closers, func() { client.Close() })
	return cluster, client, nil
}

func (b *siteBench) startHub(ctx context.Context) (err error) {
	if b.hub, b.admin, err = b.startCluster(ctx, "hub", proc.Config{Secure: true}); err != nil {
		return err
	}
	status, err := b.admin.Cluster(ctx)
	if err != nil {
		return err
	}
	b.authority = status.Authority
	for i := range hubWorkers {
		m := manifest(fmt.Sprint("clerk-", i+1), upAction+":*")
		m.FleetID = hubPool
		m.Dedicated = true
		if err := b.startWorker(ctx, b.admin, m); err != nil {
			return err
		}
	}
	return nil
}

// startSiteProcess starts and enrols a site of one node process, without its link.
func (b *siteBench) startSiteProcess(ctx context.Context) (*site, *proc.Cluster, error) {
	cluster, client, err := b.startCluster(ctx, "site", proc.Config{Nodes: 1, Args: []string{"--preset", "edge"}})
	if err != nil {
		return nil, nil, err
	}
	s := &site{client: client}
	return s, cluster, b.enrol(ctx, s, "shop")
}

func (b *siteBench) enrol(ctx context.Context, s *site, name string) error {
	added, err := b.admin.AddSite(ctx, api.NewSite{Name: name, Pools: []string{hubPool}, AutoApprove: []string{effectAction + ":*"}})
	s.file = link.File{Site: name, Addresses: b.hub.URLs(), Authority: b.authority, Token: added.Token}
	return err
}

// startLink runs a site's link until the part ends. In a profile, its goroutines have the label role=link.
func (b *siteBench) startLink(ctx context.Context, s *site) {
	cfg := link.Config{Site: s.client, File: s.file, Take: []string{downAction + ":*", effectAction + ":*"}, Send: []string{upAction + ":*"},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	b.running.Go(func() {
		pprof.Do(ctx, pprof.Labels("role", "link"), func(ctx context.Context) { b.fail(link.Run(ctx, cfg)) })
	})
}

// countOnline returns an error unless n sites are in contact with the hub.
func (b *siteBench) countOnline(ctx context.Context, n int) error {
	list, err := b.admin.Sites(ctx)
	online := slices.DeleteFunc(list.Sites, func(s api.Site) bool { return s.State != api.SiteOnline })
	if err == nil && len(online) != n {
		err = fmt.Errorf("%d of %d sites are online", len(online), n)
	}
	return err
}

func (b *siteBench) awaitOnline(ctx context.Context, n int) error {
	return harness.Retry(ctx, siteTimeout, func() error { return b.countOnline(ctx, n) })
}

// cpuOf returns the CPU time that a cluster's nodes have used.
func cpuOf(c *proc.Cluster) (time.Duration, error) {
	m, err := NewMeter(MeterConfig{}).mark(c.Nodes())
	return m.nodes, err
}

// mibOf returns the sum of a memory figure over a cluster's nodes.
func mibOf(c *proc.Cluster, figure func(*proc.Process) (int64, error)) (mib float64, err error) {
	for _, n := range c.Nodes() {
		bytes, e := figure(n.Process())
		mib += float64(bytes) / (1 << 20)
		err = errors.Join(err, e)
	}
	return mib, err
}
