package webhook

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/spec"
)

// Receivers deduplicate events by ID. An event therefore keeps its ID across retries, and no two events share
// an ID, even after the cluster is restored from a backup or a log is salvaged.

// clusterSuffix returns the ID suffix that distinguishes a webhook's events from those of other clusters. old is
// the stored webhook, or nil. A webhook that an earlier release may serve has none, because a retry must keep its ID.
func (n *Service) clusterSuffix(old *control.Outlet) string {
	switch {
	case old != nil:
		return configOf(old).IDSuffix
	case n.FormatOf(spec.ControlShard) < ledger.Format4:
		return ""
	}
	return "-" + a2awire.ClusterMark(n.ID.ClusterID)[:16]
}

// restores returns the cluster's restore history.
func (n *Service) restores() (h lineage.History, err error) {
	n.Control.View(func(c *control.Control) {
		if id := c.Cluster().ID; id != [16]byte{} && id != n.ID.ClusterID {
			err = errors.New("this node has not applied the restore yet")
			return
		}
		h, err = lineage.Read(c)
	})
	return h, err
}

func (n *Service) eventID(shard uint32, seq, index uint64) (string, error) {
	if seq == 0 { // a test event is not in the ledger
		return "0-0-" + rand.Text(), nil
	}
	h, err := n.restores()
	return n.formatEventID(h, shard, seq, index), err
}

func (n *Service) formatEventID(h lineage.History, shard uint32, seq, index uint64) string {
	return fmt.Sprintf("%d-%d%s", shard, seq, n.suffix(h, shard, index))
}

// suffix distinguishes the history that wrote a log entry from the lost ones that had the same index.
func (n *Service) suffix(h lineage.History, shard uint32, index uint64) string {
	return h.Suffix(shard, index) + lineage.SalvageSuffix(n.audit.Losses(shard), index)
}

// pushID returns the ID of the next notification after cursor s. The ID includes a sequence number, so that
// it differs when a task returns to an earlier status, and the ID of the subscription, because several may share a receiver.
func (n *Service) pushID(task, subscription, mark string, s *control.Sent) (string, error) {
	h, err := n.restores()
	id := task + "-" + mark
	if subscription != defaultPush {
		id += "-" + strings.ReplaceAll(subscription, ".", "~") // the signed content uses dots as separators
	}
	if s.Seq > 0 {
		id += fmt.Sprint("-", s.Seq)
	}
	return id + n.suffix(h, s.Shard, math.MaxUint64), err
}
