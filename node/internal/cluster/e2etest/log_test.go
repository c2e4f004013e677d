//go:build e2e

package e2etest_test

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A node logs its version, each shard's leader and its shutdown. Every line names a layer from L1
// to L7.
func TestNodeLog(t *testing.T) {
	t.Parallel()
	var log realtime.SyncBuffer
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	c.Close()
	text := log.String()
	for _, want := range []string{
		`msg=listening node=n1 layer=L2 version=`, `msg="new leader" node=n1 layer=L5 shard=0 leader=n1`,
		`msg="new leader" node=n1 layer=L5 shard=2 leader=n1`, `msg=stopped node=n1 layer=L1`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	layer := regexp.MustCompile(` layer=L[1-7]( |$)`)
	for line := range strings.Lines(text) {
		if !layer.MatchString(strings.TrimSpace(line)) {
			t.Errorf("no layer: %s", line)
		}
	}
}
