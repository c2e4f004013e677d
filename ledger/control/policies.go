package control

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// policy is a per-fleet setting, such as [Retention] or [Autonomy]. Its key is the fleet.
type policy[T any] interface {
	controlRow[T]
	validate() string           // validation error; empty: valid
	detail(removed bool) string // audit record text; also used to compare policies
}

// policyChange describes a change of a policy.
type policyChange struct {
	noun   string // names the policy type in rejections
	verb   string // since Format3; older formats record VerbFleetRetention
	by     string
	remove bool
}

// setPolicy creates, replaces or deletes a fleet's policy.
func setPolicy[T any, P policy[T]](t *controlTable[T, P], p P, x policyChange) shard.Outcome {
	fleet := p.key()
	old := t.get(fleet)
	switch {
	case fleet == "" || max(len(fleet), len(x.by)) > wire.MaxNameBytes:
		return invalidf("a fleet is required, and names must not exceed %d bytes", wire.MaxNameBytes)
	case p.validate() != "":
		return invalid(p.validate())
	case x.remove && old == nil, !x.remove && old != nil && P(old).detail(false) == p.detail(false):
		return shard.Outcome{Replayed: true}
	case old == nil && t.full():
		return invalidf("the limit of %d fleets with %s is reached", t.limit, x.noun)
	case x.remove:
		t.remove(fleet)
	default:
		t.put(p)
	}
	if t.c.journal.Rules < shard.Format3 {
		x.verb = shard.VerbFleetRetention
	}
	t.c.record(shard.Record{Verb: x.verb, Actor: x.by, Fleet: fleet, Detail: p.detail(x.remove)})
	return shard.Outcome{}
}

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

	// DeadLetterMillis is the period of dead letters, or one of the values below. Since format 6.
	DeadLetterMillis int64

	// ExtensionMillis is the longest time for which a task's session or dependents keep it beyond its period,
	// or NoExtension. 0: the setting states none. Since format 9.
	ExtensionMillis int64
}

// NoExtension is the ExtensionMillis of a setting under which sessions and dependents keep no task.
const NoExtension = -1

// The values of DeadLetterMillis that are no period.
const (
	DeadLettersLikeTasks = 0  // TaskMillis applies, as in every setting from before format 6
	DeadLettersUnstated  = -1 // the setting does not shorten their period
	DeadLettersForever   = -2
)

const (
	kindFleetRetention        wire.Kind = 91
	kindFleetRetentionFormat6 wire.Kind = 49 // a FleetRetention with DeadLetterMillis
	kindFleetRetentionFormat9 wire.Kind = 93 // a FleetRetention with ExtensionMillis
)

// FleetRetention sets or removes a fleet's [Retention]. A fleet without one uses the [EveryFleet]
// policy, or else the shard leader's default.
type FleetRetention struct {
	Fleet      string
	Remove     bool
	TaskMillis int64
	KeyMillis  int64
	By         string

	// DeadLetterMillis is as in [Retention]. A setting from before format 6 keeps its meaning while its task period
	// is unchanged and this is DeadLettersUnstated.
	DeadLetterMillis int64

	// ExtensionMillis is as in [Retention]. 0 keeps the stored value, so that an older client cannot lift a limit.
	ExtensionMillis int64
}

func (c *FleetRetention) CommandKind() wire.Kind {
	if c.ExtensionMillis != 0 {
		return kindFleetRetentionFormat9
	}
	if c.DeadLetterMillis != DeadLettersLikeTasks {
		return kindFleetRetentionFormat6
	}
	return kindFleetRetention
}

// Append implements Command.
func (c *FleetRetention) Append(dst []byte) []byte {
	dst = wire.AppendBool(wire.AppendString(wire.AppendHead(dst, c.CommandKind()), c.Fleet), c.Remove)
	dst = wire.AppendString(wire.AppendInt(wire.AppendInt(dst, c.TaskMillis), c.KeyMillis), c.By)
	return appendOptionalPeriods(dst, c.DeadLetterMillis, c.ExtensionMillis)
}

func (c *FleetRetention) read(r *wire.Reader) {
	c.Fleet, c.Remove = r.Str(), r.Bool()
	c.TaskMillis, c.KeyMillis, c.By = r.Int(), r.Int(), r.Str()
	switch wire.Kind(r.Data[1]) {
	case kindFleetRetentionFormat6:
		c.DeadLetterMillis = readLastPeriod(r)
	case kindFleetRetentionFormat9:
		c.DeadLetterMillis = r.Int()
		c.ExtensionMillis = readLastPeriod(r)
	}
}

// appendOptionalPeriods omits trailing zeros, so that a setting without the newer periods has its older encoding.
func appendOptionalPeriods(dst []byte, deadLetters, extension int64) []byte {
	switch {
	case extension != 0:
		return wire.AppendInt(wire.AppendInt(dst, deadLetters), extension)
	case deadLetters != DeadLettersLikeTasks:
		return wire.AppendInt(dst, deadLetters)
	}
	return dst
}

func readLastPeriod(r *wire.Reader) int64 {
	millis := r.Int()
	if r.Err == nil && millis == 0 {
		r.Fail("the last optional period is zero")
	}
	return millis
}

// StatedExtensionMillis returns the extension that the setting states, if any. 0 means no extension.
func (p *Retention) StatedExtensionMillis() (millis int64, stated bool) {
	return max(p.ExtensionMillis, 0), p.ExtensionMillis != 0
}

// StatedDeadLetterMillis returns the period that the setting states for dead letters, if any. 0 means forever.
func (p *Retention) StatedDeadLetterMillis() (millis int64, stated bool) {
	return max(p.DeadLetterMillis, 0), p.DeadLetterMillis > 0 || p.DeadLetterMillis == DeadLettersForever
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

func (c *Control) fleetRetention(x *FleetRetention) shard.Outcome {
	p := Retention{Fleet: x.Fleet, TaskMillis: x.TaskMillis, KeyMillis: x.KeyMillis, DeadLetterMillis: x.DeadLetterMillis, By: x.By, SetMillis: c.now}
	old := c.retentions.get(x.Fleet)
	keepsEarlierPeriod := old != nil && old.DeadLetterMillis == DeadLettersLikeTasks && old.TaskMillis == p.TaskMillis
	if keepsEarlierPeriod && p.DeadLetterMillis == DeadLettersUnstated {
		p.DeadLetterMillis = DeadLettersLikeTasks
	}
	p.ExtensionMillis = x.ExtensionMillis
	if old != nil && x.ExtensionMillis == 0 { // only a row of format 9 has one
		p.ExtensionMillis = old.ExtensionMillis
	}
	return setPolicy(&c.retentions, &p, policyChange{"a retention policy", shard.VerbFleetRetention, x.By, x.Remove})
}

func (p *Retention) key() string { return p.Fleet }

func (p *Retention) validate() string {
	bad := func(ms int64) bool { return ms != 0 && (ms < MinRetentionMillis || ms > MaxRetentionMillis) }
	if bad(p.TaskMillis) || bad(p.KeyMillis) {
		return fmt.Sprintf("the task retention is %d ms and the key retention %d ms; each must be 0 (forever) or %d to %d ms", p.TaskMillis, p.KeyMillis, MinRetentionMillis, int64(MaxRetentionMillis))
	}
	if millis, _ := p.StatedDeadLetterMillis(); bad(millis) || p.DeadLetterMillis < DeadLettersForever {
		return fmt.Sprintf("the retention of dead letters is %d ms; it must be 0 (forever) or %d to %d ms", p.DeadLetterMillis, MinRetentionMillis, int64(MaxRetentionMillis))
	}
	if p.ExtensionMillis < NoExtension || p.ExtensionMillis > MaxRetentionMillis {
		return fmt.Sprintf("the extension is %d ms; it must be 0 (none) to %d ms", p.ExtensionMillis, int64(MaxRetentionMillis))
	}
	return ""
}

func (p *Retention) detail(removed bool) string {
	if removed {
		return "removed"
	}
	detail := fmt.Sprintf("tasks %d ms, keys %d ms", p.TaskMillis, p.KeyMillis)
	if millis, stated := p.StatedDeadLetterMillis(); stated {
		detail += fmt.Sprintf(", dead letters %d ms", millis)
	}
	if millis, stated := p.StatedExtensionMillis(); stated {
		detail += fmt.Sprintf(", extension %d ms", millis)
	}
	return detail
}

func (p *Retention) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendInt(wire.AppendString(dst, p.Fleet), p.TaskMillis), p.KeyMillis)
	return appendOptionalPeriods(wire.AppendInt(wire.AppendString(dst, p.By), p.SetMillis), p.DeadLetterMillis, p.ExtensionMillis)
}

func (p *Retention) read(r *wire.Reader) {
	p.Fleet, p.TaskMillis, p.KeyMillis = r.Str(), r.Int(), r.Int()
	p.By, p.SetMillis = r.Str(), r.Int()
	if r.Err != nil || len(r.Rest()) == 0 {
		return
	}
	p.DeadLetterMillis = r.Int()
	if p.DeadLetterMillis == DeadLettersLikeTasks || len(r.Rest()) > 0 {
		p.ExtensionMillis = readLastPeriod(r)
	}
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

// RecordRetentions returns the audit retention policies, sorted by fleet.
func (c *Control) RecordRetentions() []RecordRetention { return c.recordRetentions.values() }

func (c *Control) fleetRecords(x *FleetRecords) shard.Outcome {
	p := RecordRetention{Fleet: x.Fleet, Millis: x.Millis, Drop: x.Drop, By: x.By, SetMillis: c.now}
	return setPolicy(&c.recordRetentions, &p, policyChange{"a record retention policy", shard.VerbFleetRetention, x.By, x.Remove})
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
	dst = wire.AppendBool(wire.AppendInt(wire.AppendString(dst, p.Fleet), p.Millis), p.Drop)
	return wire.AppendInt(wire.AppendString(dst, p.By), p.SetMillis)
}

func (p *RecordRetention) read(r *wire.Reader) {
	p.Fleet, p.Millis, p.Drop = r.Str(), r.Int(), r.Bool()
	p.By, p.SetMillis = r.Str(), r.Int()
}

// MaxMinEvidence limits [Autonomy.MinEvidence].
const MaxMinEvidence = EvidenceWindow / 2

// Autonomy is the minimum trust score that a fleet requires before giving an agent unapproved
// tasks.
type Autonomy struct {
	Fleet     string // or EveryFleet
	Score     uint32 // in thousandths
	By        string
	SetMillis int64
	// MinEvidence is the number of results that an agent's version needs for the task's capability. They
	// must reach Score too. 0: only the agent's overall score counts.
	MinEvidence uint32
}

// FleetAutonomy sets or removes a fleet's [Autonomy] policy. A fleet without one uses the
// [EveryFleet] policy. If neither exists, any agent may take any task.
type FleetAutonomy struct {
	Fleet  string
	Remove bool
	Score  uint32
	By     string
}

// FleetAutonomyEvidence is a [FleetAutonomy] with a minimum of evidence.
type FleetAutonomyEvidence struct {
	Fleet              string
	Score, MinEvidence uint32
	By                 string
}

func (c *Control) fleetAutonomyEvidence(x *FleetAutonomyEvidence) shard.Outcome {
	p := &Autonomy{Fleet: x.Fleet, Score: x.Score, By: x.By, SetMillis: c.now, MinEvidence: x.MinEvidence}
	return setPolicy(&c.autonomies, p, policyChange{"an autonomy policy", shard.VerbFleetAutonomy, x.By, false})
}

// Autonomies returns the autonomy policies, sorted by fleet.
func (c *Control) Autonomies() []Autonomy { return c.autonomies.values() }

func (c *Control) fleetAutonomy(x *FleetAutonomy) shard.Outcome {
	p := &Autonomy{Fleet: x.Fleet, Score: x.Score, By: x.By, SetMillis: c.now}
	return setPolicy(&c.autonomies, p, policyChange{"an autonomy policy", shard.VerbFleetAutonomy, x.By, x.Remove})
}

const maxScore = 1000

func (p *Autonomy) key() string { return p.Fleet }

func (p *Autonomy) validate() string {
	if p.Score > maxScore {
		return fmt.Sprintf("the score must not exceed %d (in thousandths)", maxScore)
	}
	if p.MinEvidence > MaxMinEvidence {
		return fmt.Sprintf("the minimum evidence must not exceed %d results", MaxMinEvidence)
	}
	return ""
}

func (p *Autonomy) detail(removed bool) string {
	if removed {
		return "autonomy: off"
	}
	if p.MinEvidence > 0 {
		return fmt.Sprintf("autonomy: from a trust of %d thousandths, and %d results for the capability", p.Score, p.MinEvidence)
	}
	return fmt.Sprintf("autonomy: from a trust of %d thousandths", p.Score)
}

func (p *Autonomy) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendString(wire.AppendUint(wire.AppendString(dst, p.Fleet), uint64(p.Score)), p.By), p.SetMillis)
	if p.MinEvidence > 0 {
		dst = wire.AppendUint(dst, uint64(p.MinEvidence))
	}
	return dst
}

func (p *Autonomy) read(r *wire.Reader) {
	p.Fleet, p.Score, p.By, p.SetMillis = r.Str(), r.Uint32(), r.Str(), r.Int()
	if r.Err == nil && len(r.Rest()) > 0 {
		p.MinEvidence = r.Uint32()
	}
}

// Strictness is a fleet's policy for reservation conflicts.
type Strictness struct {
	Fleet     string // or EveryFleet
	Strict    bool   // reservations also conflict across working trees
	Across    bool   // reservations also conflict with those of other fleets that set Across
	By        string
	SetMillis int64
}

// FleetReservations sets or removes the [Strictness] for a fleet's new reservations. A fleet
// without one uses the [EveryFleet] policy. If neither exists, both options are off.
type FleetReservations struct {
	Fleet  string
	Remove bool
	Strict bool
	Across bool
	By     string
}

// Append implements Command.
func (c *FleetReservations) Append(dst []byte) []byte {
	dst = wire.AppendBool(wire.AppendString(wire.AppendHead(dst, kindFleetReservations), c.Fleet), c.Remove)
	return wire.AppendString(append(dst, strictnessFlags(c.Strict, c.Across)), c.By)
}

func (c *FleetReservations) read(r *wire.Reader) {
	c.Fleet, c.Remove = r.Str(), r.Bool()
	c.Strict, c.Across = readStrictness(r)
	c.By = r.Str()
}

func strictnessFlags(strict, across bool) (flags uint8) {
	if strict {
		flags = 1
	}
	if across {
		flags |= 2
	}
	return flags
}

func readStrictness(r *wire.Reader) (strict, across bool) {
	flags := r.U8()
	if flags > 3 {
		r.Fail("unknown reservation policy flags")
	}
	return flags&1 != 0, flags&2 != 0
}

// Strictnesses returns the reservation policies, sorted by fleet.
func (c *Control) Strictnesses() []Strictness { return c.strictness.values() }

// StrictnessOf returns the policy that applies to a fleet's new reservations.
func (c *Control) StrictnessOf(fleet string) Strictness {
	p, known := c.strictness.value(fleet)
	if !known {
		p, _ = c.strictness.value(EveryFleet)
	}
	return p
}

// Strict reports whether a fleet's new reservations conflict across working trees.
func (c *Control) Strict(fleet string) bool { return c.StrictnessOf(fleet).Strict }

func (c *Control) fleetReservations(x *FleetReservations) shard.Outcome {
	p := Strictness{Fleet: x.Fleet, Strict: x.Strict, Across: x.Across, By: x.By, SetMillis: c.now}
	return setPolicy(&c.strictness, &p, policyChange{"a reservation policy", shard.VerbFleetReservations, x.By, x.Remove})
}

func (p *Strictness) key() string      { return p.Fleet }
func (p *Strictness) validate() string { return "" }

func (p *Strictness) detail(removed bool) string {
	if removed {
		return "reservations: removed"
	}
	what := "reservations: not strict"
	if p.Strict {
		what = "reservations: strict"
	}
	if p.Across {
		what += ", across fleets"
	}
	return what
}

func (p *Strictness) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendString(append(wire.AppendString(dst, p.Fleet), strictnessFlags(p.Strict, p.Across)), p.By), p.SetMillis)
}

func (p *Strictness) read(r *wire.Reader) {
	p.Fleet = r.Str()
	p.Strict, p.Across = readStrictness(r)
	p.By, p.SetMillis = r.Str(), r.Int()
}
