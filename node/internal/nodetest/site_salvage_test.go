//go:build integration

package nodetest_test

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
)

// startSalvagedDevice starts a device that holds format 7, and salvages its log before and after the upgrade. The second
// salvage loses the task shard's upgrade, while a checkpoint keeps that of the control shard.
func (s *siteSimulation) startSalvagedDevice(options nodetest.Options) {
	ctx := s.t.Context()
	configure := options.Config
	options.Config = func(cfg *node.Config) {
		configure(cfg)
		cfg.HoldFormat = ledger.Format7
	}
	options.MaxFormat = func(string) uint8 { return ledger.FormatNow } // so that AwaitReady accepts a held format
	s.device = nodetest.Start(s.t, options)
	s.awaitDeviceFormat(ledger.Format7)
	n := s.device.Nodes[0]

	s.loseLogTail(func() {})
	s.expect("salvage", "the task shard's format after a salvage", n.Router().FormatOf(1), uint8(ledger.Format7))

	s.loseLogTail(func() {
		s.must(nodetest.Err(s.device.Admin.ReleaseFormat(ctx)))
		s.awaitDeviceFormat(ledger.FormatNow)
		status, _ := n.Router().Store.ShardStatus(spec.ControlShard)
		s.must(n.Router().Store.CheckpointAt(ctx, spec.ControlShard, status.Applied))
	})
	s.awaitDeviceFormat(ledger.FormatNow)
	period, err := s.device.Admin.VerificationPeriod(ctx)
	s.must(err)
	s.expect("salvage", "the verification period after a lost upgrade", period.State, api.VerificationActive)
}

// awaitDeviceFormat waits until all shards of the device have at least the format.
func (s *siteSimulation) awaitDeviceFormat(want uint8) {
	router := s.device.Nodes[0].Router()
	s.device.Eventually("the device's format", func() error {
		for shard := range router.Shards() {
			if got := router.FormatOf(shard); got < want {
				return fmt.Errorf("shard %d has the format %d, want %d", shard, got, want)
			}
		}
		return nil
	})
}

// loseLogTail calls write, and then restarts the device with its earlier log. The operator accepts the loss.
func (s *siteSimulation) loseLogTail(write func()) {
	n := s.device.Nodes[0]
	n.Stop()
	earlier := n.Export()
	n.Restart() // its new term is lost even if write does nothing
	s.device.AwaitReady()
	write()
	s.pass(2 * time.Second) // until the high-water marks, which reveal the loss, are on disk
	n.Kill()
	logf("the device loses the tail of its log")
	for _, name := range []string{"log", "audit"} { // the hash of a lost audit record would mark its successor as altered
		dir := filepath.Join(nodetest.DataDir, name)
		s.must(n.FS.RemoveAll(dir))
		s.must(nodetest.Err(vfs.Clone(vfs.Default, n.FS, filepath.Join(earlier, name), dir)))
	}
	s.must(files.FS{FS: n.FS}.Replace(filepath.Join(nodetest.DataDir, "accept-lost-entries"), nil))
	n.Restart()
	s.device.AwaitReady()
	if n.Router().Store.Salvaged() == nil {
		s.t.Fatal("the device has not salvaged its log")
	}
}
