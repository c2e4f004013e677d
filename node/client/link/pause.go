package link

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// queueFormat is the ledger format from which a cluster has a window per capability, pauses copies, renews their
// deadlines and follows their retries. Earlier releases reject the fields for those.
const queueFormat = 7

// clusterView is the result of the last comparison with one cluster.
type clusterView struct {
	format  int
	blocked map[string]string // reasons, by held task at the origin and by carrier at the receiver
	digest  api.LinkDigest    // of blocked

	pausesMillis int64 // shows a node of the origin whether it lags behind the one that reported the pauses
}

func (v *clusterView) isCurrent() bool { return v.format >= queueFormat }

func (v *clusterView) update(state *api.LinkState) {
	v.format = state.Format
	v.pausesMillis = state.PausesMillis
	if state.BlockedDigest == v.digest {
		return
	}
	v.digest = state.BlockedDigest
	v.blocked = map[string]string{}
	for _, b := range state.Blocked {
		for _, id := range b.IDs {
			v.blocked[id] = b.Reason
		}
	}
}

func (d *direction) isPaused(h *heldTask) bool { return d.atOrigin.blocked[h.TaskID] != "" }

// pauseCopies tells the receiver which copies have paused originals, if that has changed.
func (d *direction) pauseCopies(ctx context.Context, hasPaused bool) error {
	var ids []string
	index := d.indexCarriers()
	for _, h := range d.held {
		if c := index.of(h); c != nil && d.isPaused(h) {
			ids = append(ids, c.CarrierID)
		}
	}
	slices.Sort(ids)
	unchanged := slices.Equal(ids, d.paused) && hasPaused == (len(ids) > 0)
	if unchanged || !d.atReceiver.isCurrent() {
		return nil
	}
	results, err := exchange(ctx, d.receiver, []api.CopyPause{{CarrierIDs: ids}}, func(list []api.CopyPause) api.LinkExchange { return api.LinkExchange{Pause: list} })
	switch {
	case err != nil:
		return err
	case results[0].Error != nil:
		d.itemFailed(d.receiver, results[0].Error)
	default:
		d.paused = ids
	}
	return nil
}

// waitReason returns why a ready copy does not start, or "".
func (d *direction) waitReason(h *heldTask, c *carrier) string {
	switch {
	case !d.isPaused(h):
		return d.atReceiver.blocked[c.CarrierID]
	case !d.atReceiver.isCurrent():
		return "its copy ignores the pause until the " + d.receiver.name + " is upgraded"
	}
	return d.atOrigin.blocked[h.TaskID]
}
