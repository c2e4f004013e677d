package ledger

import "slices"

// postponeLimits keeps a forward jump of the clock from emptying the windows.
func (t *Tasks) postponeLimits(step SkippedTime) {
	for _, l := range t.limits.limits { // the result does not depend on the order
		for _, q := range l.window { // the heap keeps its order
			q.started += step.Millis()
			t.saveLimitRow(prefixLimitRequest, &q.limitRow, q.appendRow(t.row[:0]))
		}
		if step.postpone(&l.pausedUntil) {
			t.saveLimitRow(prefixLimit, &l.limitRow, l.appendRow(t.row[:0]))
		}
		t.scheduleLimit(l)
	}
}

// resetLimitsAfterRestore forgets every request and every letter about one. A backup copies the shards at
// different times, so they may disagree. The tasks ask again, and the home shard grants nothing until each
// shard has listed the slots that are still in use.
//
// The starts after the backup are lost, so a limit with a rate also grants no start for one window.
func (t *Tasks) resetLimitsAfterRestore(shards uint32) {
	t.outbox.letters = slices.DeleteFunc(t.outbox.letters, func(l Letter) bool {
		k := kind(l.Command[1])
		if k < kindLimitPut || k > kindLimitHolders {
			return false
		}
		t.extras = append(t.extras, extra{prefix: prefixOutbox, name: seqRowName(l.Seq)})
		return true
	})
	s := &t.limits
	if s.meta.hash == 0 {
		return
	}
	for _, q := range s.requests { // the result does not depend on the order
		t.setRequest(q, requestOver, 0)
	}
	s.asOf, s.uncounted = 0, nil
	for shard := uint32(1); shard < shards; shard++ {
		s.uncounted = append(s.uncounted, shard)
		t.sendToShard(shard, &LimitRecount{Home: t.shard})
	}
	t.saveLimitRow(prefixLimit, &s.meta, s.appendMeta(t.row[:0]))
	for _, l := range s.limits {
		if l.rule.WindowMillis > 0 {
			l.pausedUntil = t.now + l.rule.WindowMillis
			t.saveLimitRow(prefixLimit, &l.limitRow, l.appendRow(t.row[:0]))
		}
		t.serve(l, 0)
	}
}

func (t *Tasks) limitHolders(c *LimitHolders) {
	s := &t.limits
	at := slices.Index(s.uncounted, c.Shard)
	if at < 0 {
		return
	}
	for i := range c.Holds {
		t.limitUse(&c.Holds[i])
	}
	s.uncounted = slices.Delete(s.uncounted, at, at+1)
	t.saveLimitRow(prefixLimit, &s.meta, s.appendMeta(t.row[:0]))
	for _, l := range s.limits { // LimitsDue grants the slots, in a deterministic order
		t.scheduleLimit(l)
	}
}
