package ledger

import "fmt"

// EveryFleet is the fleet name of a default policy, which applies to fleets without their own.
const EveryFleet = "*"

// Retention limits. The minimum is longer than any request, including its retries. The maximum
// keeps time arithmetic from overflowing.
const (
	MinRetentionMillis = 60_000
	MaxRetentionMillis = 100 * 365 * 24 * 3600 * 1000
	MaxRetentionFleets = 1 << 10
)

// Retention sets how long a fleet's finished tasks are kept. A repeated idempotency key returns the
// stored result, so a task with a key is kept for the longer of TaskMillis and KeyMillis.
type Retention struct {
	Fleet      string // or EveryFleet
	TaskMillis int64  // measured from when the task finished; 0: forever
	KeyMillis  int64  // measured the same way; 0: forever
	By         string
	SetMillis  int64
}

// FleetRetention sets or removes a fleet's [Retention]. A fleet without one uses the [EveryFleet]
// policy, or else the shard leader's default.
type FleetRetention struct {
	Fleet      string
	Remove     bool
	TaskMillis int64
	KeyMillis  int64
	By         string
}

func (*FleetRetention) kind() kind { return kindFleetRetention }

// Append implements Command.
func (c *FleetRetention) Append(dst []byte) []byte {
	dst = appendBool(appendString(appendHead(dst, kindFleetRetention), c.Fleet), c.Remove)
	return appendString(appendInt(appendInt(dst, c.TaskMillis), c.KeyMillis), c.By)
}

func (c *FleetRetention) read(r *reader) {
	c.Fleet, c.Remove = r.string(), r.bool()
	c.TaskMillis, c.KeyMillis, c.By = r.int(), r.int(), r.string()
}

// Retentions returns the task retention policies, sorted by fleet.
func (c *Control) Retentions() []Retention { return c.retentions.values() }

// KeepMillis returns how long a finished task is kept. 0 means forever.
func (p *Retention) KeepMillis(keyed bool) int64 {
	switch {
	case p.TaskMillis == 0 || keyed && p.KeyMillis == 0:
		return 0
	case keyed:
		return max(p.TaskMillis, p.KeyMillis)
	}
	return p.TaskMillis
}

func (c *Control) fleetRetention(x *FleetRetention) Outcome {
	p := Retention{Fleet: x.Fleet, TaskMillis: x.TaskMillis, KeyMillis: x.KeyMillis, By: x.By, SetMillis: c.now}
	return setPolicy(&c.retentions, &p, policyChange{"a retention policy", VerbFleetRetention, x.By, x.Remove})
}

func (p *Retention) key() string { return p.Fleet }

func (p *Retention) validate() string {
	bad := func(ms int64) bool { return ms != 0 && (ms < MinRetentionMillis || ms > MaxRetentionMillis) }
	if bad(p.TaskMillis) || bad(p.KeyMillis) {
		return fmt.Sprintf("the task retention is %d ms and the key retention %d ms; each must be 0 (forever) or %d to %d ms", p.TaskMillis, p.KeyMillis, MinRetentionMillis, int64(MaxRetentionMillis))
	}
	return ""
}

func (p *Retention) detail(removed bool) string {
	if removed {
		return "removed"
	}
	return fmt.Sprintf("tasks %d ms, keys %d ms", p.TaskMillis, p.KeyMillis)
}

func (p *Retention) append(dst []byte) []byte {
	dst = appendInt(appendInt(appendString(dst, p.Fleet), p.TaskMillis), p.KeyMillis)
	return appendInt(appendString(dst, p.By), p.SetMillis)
}

func (p *Retention) read(r *reader) {
	p.Fleet, p.TaskMillis, p.KeyMillis = r.string(), r.int(), r.int()
	p.By, p.SetMillis = r.string(), r.int()
}

// MinRecordMillis is the minimum retention of audit records. It is short because requests in flight
// do not read records. The other retention limits apply unchanged.
const MinRecordMillis = 1000

// RecordRetention sets how long replicas keep a fleet's audit records. Journals are truncated from
// the front, so a record is kept until all earlier records have expired too.
type RecordRetention struct {
	Fleet     string // or EveryFleet, which also covers records without a fleet
	Millis    int64  // measured from when the record was written; 0: forever
	Drop      bool   // delete without archiving
	By        string
	SetMillis int64
}

// FleetRecords sets or removes a fleet's [RecordRetention]. A fleet without one uses the
// [EveryFleet] policy, or else keeps its records forever.
type FleetRecords struct {
	Fleet  string
	Remove bool
	Millis int64
	Drop   bool
	By     string
}

func (*FleetRecords) kind() kind { return kindFleetRecords }

// Append implements Command.
func (c *FleetRecords) Append(dst []byte) []byte {
	dst = appendBool(appendString(appendHead(dst, kindFleetRecords), c.Fleet), c.Remove)
	return appendString(appendBool(appendInt(dst, c.Millis), c.Drop), c.By)
}

func (c *FleetRecords) read(r *reader) {
	c.Fleet, c.Remove = r.string(), r.bool()
	c.Millis, c.Drop, c.By = r.int(), r.bool(), r.string()
}

// RecordRetentions returns the audit retention policies, sorted by fleet.
func (c *Control) RecordRetentions() []RecordRetention { return c.recordRetentions.values() }

func (c *Control) fleetRecords(x *FleetRecords) Outcome {
	p := RecordRetention{Fleet: x.Fleet, Millis: x.Millis, Drop: x.Drop, By: x.By, SetMillis: c.now}
	return setPolicy(&c.recordRetentions, &p, policyChange{"a record retention policy", VerbFleetRetention, x.By, x.Remove})
}

func (p *RecordRetention) key() string { return p.Fleet }

func (p *RecordRetention) validate() string {
	switch {
	case p.Millis != 0 && (p.Millis < MinRecordMillis || p.Millis > MaxRetentionMillis):
		return fmt.Sprintf("the record retention is %d ms; it must be 0 (forever) or %d to %d ms", p.Millis, MinRecordMillis, int64(MaxRetentionMillis))
	case p.Drop && p.Millis == 0:
		return "dropping records without an archive requires a finite record retention"
	}
	return ""
}

func (p *RecordRetention) detail(removed bool) string {
	switch {
	case removed:
		return "records: removed"
	case p.Drop:
		return fmt.Sprintf("records %d ms, dropped without an archive", p.Millis)
	}
	return fmt.Sprintf("records %d ms", p.Millis)
}

func (p *RecordRetention) append(dst []byte) []byte {
	dst = appendBool(appendInt(appendString(dst, p.Fleet), p.Millis), p.Drop)
	return appendInt(appendString(dst, p.By), p.SetMillis)
}

func (p *RecordRetention) read(r *reader) {
	p.Fleet, p.Millis, p.Drop = r.string(), r.int(), r.bool()
	p.By, p.SetMillis = r.string(), r.int()
}
