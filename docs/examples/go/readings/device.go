package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// The pause after a failure doubles between these limits.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

func nodeConfig(dir string) node.Config {
	cfg := node.Edge()
	cfg.DataDir = dir
	cfg.NoListen = true
	// Near the preset's disk budget, delete the oldest finished tasks and audit records.
	cfg.DiskPolicy = node.DiskPrune
	// Delete no task by its age. The preset would forget a key after a day, even if the batch's file still exists.
	// Pruning spares the newest tasks, whatever the time is.
	cfg.TaskRetention = 0
	cfg.PresetRetention = 0
	cfg.EffectKeyRetention = 24 * time.Hour // also limits the keys of pruned tasks
	return cfg
}

// A device moves the spool's batches into its node, and links that node to the hub.
type device struct {
	config   node.Config
	spool    *spool
	linkFile string
	every    time.Duration // between uploads
	link     link.Config   // further settings, such as Dial
}

// run reopens the node after each error that reopening can cure, and returns any other. The spool accepts readings meanwhile.
func (d *device) run(ctx context.Context) error {
	curable := func(err error) bool { return node.OutOfSpace(err) || node.NeedsRepair(err) }
	return d.retry(ctx, "node", d.runNode, curable)
}

// runNode opens the node, and runs the uploads and the link until the node fails or ctx ends.
func (d *device) runNode(ctx context.Context) (err error) {
	n, err := node.Open(d.config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	if err := n.AwaitReady(ctx); err != nil {
		return err
	}
	site, err := n.Client(client.Config{})
	if err != nil {
		return err
	}
	defer site.Close()

	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() { d.uploadLoop(ctx, n) })
	running.Go(func() { d.linkLoop(ctx, site) })
	select {
	case err := <-n.Fatal():
		return err
	case <-ctx.Done():
		return nil
	}
}

// uploadLoop uses a ticker, which a change of the wall clock does not affect.
func (d *device) uploadLoop(ctx context.Context, site submitter) {
	ticker := time.NewTicker(d.every)
	defer ticker.Stop()
	for {
		if err := upload(ctx, d.spool, site, d.config.Logger); err != nil && ctx.Err() == nil {
			d.config.Logger.Error("readings stay in the spool", "layer", "L1", "error", err) // for example, memory_full or disk_full
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// linkLoop reads the link file again whenever the hub refuses it. link.Run itself outlasts outages.
func (d *device) linkLoop(ctx context.Context, site *client.Client) {
	cfg := d.link
	cfg.Site = site
	cfg.Send = []string{"store:readings"}
	cfg.Logger = d.config.Logger
	run := func(ctx context.Context) (err error) {
		cfg.File, err = link.ReadFile(d.linkFile)
		if err != nil {
			return err
		}
		return link.Run(ctx, cfg)
	}
	_ = d.retry(ctx, "link", run, func(error) bool { return true }) // returns only when ctx ends
}

// retry calls run until ctx ends, or run returns an error that is not curable.
func (d *device) retry(ctx context.Context, part string, run func(context.Context) error, curable func(error) bool) error {
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		began := time.Now()
		err := run(ctx)
		if ctx.Err() != nil || !curable(err) {
			return err
		}
		if time.Since(began) > maxBackoff {
			pause = minBackoff
		}
		d.config.Logger.Error("restarting after a pause", "layer", "L1", "part", part, "pause", pause, "error", err)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
}
