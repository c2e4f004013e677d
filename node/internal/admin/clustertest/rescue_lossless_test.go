//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

func (s *site) expectLosslessRescue() {
	s.c.T().Helper()
	missing, reports := s.expectService(), s.reports()
	if missing > 0 || len(reports) != 1 || len(reports[0].Losses) > 0 {
		s.c.T().Errorf("%d tasks are missing after the rescues %+v, want one rescue without a loss", missing, reports)
	}
}

// The node may write checkpoints between the damage and its rescue. They must not truncate the log.
func TestRescueReplaysCompleteLog(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, pattern := range []string{"state/*.sst", "state/MANIFEST-*", "journal/0001*"} {
		t.Run(pattern, func(t *testing.T) {
			enabled := false
			nodetest.Run(t, edgeNode(func(cfg *node.Config) { cfg.SelfRescue = enabled }), func(t *testing.T, c *nodetest.Cluster) {
				n := c.Nodes[0]
				s := &site{c: c, n: n, raftID: n.Router().ID.RaftID, acked: map[string]time.Time{}}
				s.acked[submitLarge(c, 1)[0]] = time.Now()
				c.Backup() // writes a checkpoint
				for range 600 {
					s.acked[n.MustSubmit(api.TaskSpec{Action: "store", Target: "reading"})] = time.Now()
				}
				n.Kill()
				if pattern == "state/*.sst" {
					damageFile(t, n, pattern, "flip")
				} else { // too much to correct
					n.FlipBit(n.Files(pattern)[0], 10)
					n.FlipBit(n.Files(pattern)[0], 11)
				}
				enabled = true
				n.Restart()
				s.supervise(10 * time.Second)
				n.Stop() // a damaged payload waits for the next start
				n.Restart()
				c.AwaitReady()
				s.expectLosslessRescue()
			})
		})
	}
}

func TestRescueCorrectsFlippedJournalBits(t *testing.T) {
	enabled := false
	nodetest.Run(t, edgeNode(func(cfg *node.Config) { cfg.SelfRescue = enabled }), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		for _, offset := range []int{1, 5000, 20000} {
			n.FlipBit(nodetest.DataDir+"/journal/0001.qj", offset)
		}
		expectDamageCheck(t, n, "--self-rescue")
		n.Stop()
		enabled = true
		n.Restart()
		s.supervise(10 * time.Second)
		s.expectLosslessRescue()
	})
}

func TestReadOfDamagedRowNamesTheRescue(t *testing.T) {
	options := edgeNode(func(cfg *node.Config) { cfg.SelfRescue = false })
	options.Uncached = "n1" // building the search index may have read the row
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		s.damageRow()
		var err error
		for id := range s.acked {
			if _, err = n.Task(t.Context(), id, 0); err != nil {
				break
			}
		}
		for name, err := range map[string]error{"read": err, "backup": n.Router().Store.Backup(t.Context(), 1, io.Discard)} {
			if e := problem.From(err); !strings.Contains(e.Hint, "--self-rescue") {
				t.Errorf("%s: got %v with the hint %q, want --self-rescue", name, err, e.Hint)
			}
		}
	})
}

func TestRescueReportGivesNoOutdatedRemedy(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.Advance(2 * time.Second)
		submitLarge(c, 4)
		c.Advance(2 * time.Second)
		n.Kill()
		damageFile(t, n, "log/*", "truncate")
		n.Restart()
		c.AwaitReady()
		reports := fmt.Sprint((&site{c: c, n: n}).reports())
		if !strings.Contains(reports, "lost its tail") || strings.Contains(reports, "restore a backup") {
			t.Errorf("got %s, want the damage without a remedy", reports)
		}
	})
}
