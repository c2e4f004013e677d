package report

import (
	"bytes"
	"time"

	"github.com/quorate/quorate/ledger"
)

// lostPeriod is a period whose records a restore or a salvaged log has lost in at least one shard.
type lostPeriod struct{ from, to int64 }

// sameLossMillis is the time within which the shards report one loss.
const sameLossMillis = 60_000

var restored = []byte(ledger.VerbClusterRestored)

// noteLoss keeps the period that a record without a task reports as lost, if it overlaps the report's.
func (s *scan) noteLoss(body []byte) {
	if !bytes.Contains(body, restored) {
		return
	}
	r, err := ledger.DecodeRecord(body)
	if err != nil {
		return
	}
	from, lost := r.LostSince()
	if from == 0 && s.previous.shard == r.Shard {
		from = s.previous.millis
	}
	if !lost || from >= s.sorter.to || r.TimeMillis < s.sorter.from {
		return
	}
	for i, p := range s.lost {
		if from < p.to && p.from < r.TimeMillis && max(p.to-r.TimeMillis, r.TimeMillis-p.to) < sameLossMillis {
			s.lost[i] = lostPeriod{min(p.from, from), max(p.to, r.TimeMillis)}
			return
		}
	}
	s.lost = append(s.lost, lostPeriod{from, r.TimeMillis})
}

func (p lostPeriod) caveat() string {
	since := "the cluster's creation"
	if p.from > 0 {
		since = stamp(time.UnixMilli(p.from))
	}
	return "The cluster was restored from a backup, a surviving node or a damaged log. Records between " + since + " and " +
		stamp(time.UnixMilli(p.to)) + " UTC may be lost. Their actions and rule changes are not in this report."
}
