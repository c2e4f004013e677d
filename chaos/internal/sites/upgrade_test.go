//go:build e2e

package sites

import (
	"context"
	"flag"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/chaos/proc"
)

var (
	currentFlag  = flag.String("quorate", "", "the current executable; default: build it")
	releasedFlag = flag.String("released", "", "the latest release's executable; default: build it")
)

// TestUpgradeInAnyOrder starts a hub, a site and a link of the latest release, and upgrades one at a time. The three
// orders pass through all six mixtures.
func TestUpgradeInAnyOrder(t *testing.T) {
	current, released := *currentFlag, *releasedFlag
	if released == "" {
		released = releases.All[len(releases.All)-1].Binary(t)
	}
	if current == "" {
		var err error
		if current, err = proc.Build(t.Context(), t.TempDir()); err != nil {
			t.Fatal(err)
		}
	}
	for _, order := range []string{"hub,link,site", "link,site,hub", "site,hub,link"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			h, err := startHub(t.Context(), Config{Binary: released, Sites: 1, Progress: driver.NewProgress(t.Output(), false)})
			if err != nil {
				t.Fatal(err)
			}
			defer h.close()
			for part := range strings.SplitSeq(order, ",") {
				result := h.try(t.Context(), siteCase{name: part, script: upgradeOf(part, current)}, h.sites...)
				if len(result.Violations) > 0 || result.Tasks == 0 {
					t.Fatalf("the upgrade of the %s: got %+v, want tasks and no violation", part, result)
				}
			}
		})
	}
}

// upgradeOf upgrades one part while tasks are in flight in both directions: queued at the receiver, finished there but
// not reported, and not yet copied.
func upgradeOf(part, binary string) func(*trial) {
	return func(t *trial) {
		s := t.site
		queued := t.copied(s, down(5, 5), up(5, 5))
		unreported := t.copied(s, down(5, 5), up(5, 5))
		heal := t.silence(s)
		t.runCopies(unreported)
		uncopied := t.submit(s, down(5, 5), up(5, 5))
		switch part {
		case "link":
			s.linkBinary = binary
			t.do("upgrade the link", s.restartLink)
		case "site":
			s.device.Nodes()[0].Binary = binary
			t.do("upgrade the site", s.killNode)
		case "hub":
			for _, n := range t.hub.cluster.Nodes() {
				t.do("upgrade "+n.ID, func(ctx context.Context) error {
					return t.hub.fail(ctx, "upgrade", func() error {
						n.Kill()
						n.Binary = binary
						return nil
					})
				})
				heal() // the link also meets a hub of two releases
				t.work(t.copied(s, down(2, 2), up(2, 2)))
			}
		}
		heal()
		t.work(queued, uncopied, t.submit(s, down(5, 5), up(5, 5)))
	}
}
