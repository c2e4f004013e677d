package task

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Encoding of a Spec in commands and rows:
//
//	priority u8, guarantee u8, backoff u8, flags u8 (1 reversible, 2 has a parent, 4 has affinity, 8 has a provenance,
//	16 has outage terms)
//	max_retries, initial_delay_ms, max_delay_ms, deadline_ms, not_before_ms, lease_ms  (numbers; all but the first signed)
//	parent 16 bytes, if flagged; affinity (text) and affinity_wait_ms (signed), if flagged; provenance (byte string), if flagged
//	explicit (boolean), wait_retries and parent_retries, if flagged
//	count of after, and 16 bytes each
//	fleet, action, target, key, submitted_by, session, description  (text)
//	input, context, rollback, verify, approval, compliance  (byte strings)
const (
	specReversible = 1 << iota
	specHasParent
	specHasAffinity    // since format 3
	specHasProvenance  // since format 4
	specHasOutageTerms // since format 6
	specFlagsEnd
)

// specFlagsOffset is the position of the flags in an encoded spec.
const specFlagsOffset = 3

// Append writes the canonical encoding of the spec.
func (s *Spec) Append(dst []byte) []byte { return s.append(dst, s.Key, s.SubmittedBy, true) }

func (s *Spec) append(dst []byte, key, by string, whole bool) []byte {
	dst = wire.AppendString(wire.AppendString(s.appendFront(dst, whole), key), by)
	return s.appendBack(wire.AppendBytes(s.appendMiddle(dst), s.Input))
}

// appendFront appends the fields before the key. Unless whole is set, it omits those that [RequestHash] does not cover.
func (s *Spec) appendFront(dst []byte, whole bool) []byte {
	var flags uint8
	if whole && len(s.Provenance) > 0 {
		flags |= specHasProvenance
	}
	if whole && s.Retry.hasOutageTerms() {
		flags |= specHasOutageTerms
	}
	if s.Reversible {
		flags |= specReversible
	}
	if !s.Parent.IsZero() {
		flags |= specHasParent
	}
	if s.hasAffinity() {
		flags |= specHasAffinity
	}
	dst = append(dst, uint8(s.Priority), uint8(s.Guarantee), uint8(s.Retry.Backoff), flags)
	dst = wire.AppendUint(dst, uint64(s.Retry.MaxRetries))
	dst = wire.AppendInt(dst, s.Retry.InitialDelayMillis)
	dst = wire.AppendInt(dst, s.Retry.MaxDelayMillis)
	dst = wire.AppendInt(dst, s.DeadlineMillis)
	dst = wire.AppendInt(dst, s.NotBeforeMillis)
	dst = wire.AppendInt(dst, s.LeaseMillis)
	if !s.Parent.IsZero() {
		dst = append(dst, s.Parent[:]...)
	}
	if s.hasAffinity() {
		dst = wire.AppendInt(wire.AppendString(dst, s.Affinity), s.AffinityWaitMillis)
	}
	if flags&specHasProvenance != 0 {
		dst = wire.AppendBytes(dst, s.Provenance)
	}
	if flags&specHasOutageTerms != 0 {
		dst = wire.AppendUint(wire.AppendUint(wire.AppendBool(dst, s.Retry.Explicit), uint64(s.Retry.WaitRetries)), uint64(s.Retry.ParentRetries))
	}
	dst = wire.AppendUint(dst, uint64(len(s.After)))
	for i := range s.After {
		dst = append(dst, s.After[i][:]...)
	}
	dst = wire.AppendString(dst, s.Fleet)
	dst = wire.AppendString(dst, s.Action)
	return wire.AppendString(dst, s.Target)
}

// appendMiddle appends the fields between the submitter and the input. appendBack appends those
// after the input.
func (s *Spec) appendMiddle(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(dst, s.Session), s.Description)
}

func (s *Spec) appendBack(dst []byte) []byte {
	return s.appendControls(wire.AppendBytes(dst, s.Context))
}

// appendControls appends the fields after the context.
func (s *Spec) appendControls(dst []byte) []byte {
	dst = wire.AppendBytes(dst, s.Rollback)
	dst = wire.AppendBytes(dst, s.Verify)
	dst = wire.AppendBytes(dst, s.Approval)
	return wire.AppendBytes(dst, s.Compliance)
}

// RequestHash returns a hash that identifies equivalent submissions. It is the SHA-256 of the
// spec's canonical encoding without the key, the submitter, the provenance and the outage terms.
func RequestHash(s *Spec) [32]byte { return s.hash(nil) }

// hash is like RequestHash, with suffix appended to the encoding. It does not copy a large input or context.
func (s *Spec) hash(suffix []byte) (sum [32]byte) {
	var buf [512]byte
	if len(s.Input)+len(s.Context) < len(buf)/2 {
		return sha256.Sum256(append(s.append(buf[:0], "", "", false), suffix...))
	}
	h := sha256.New()
	h.Write(wire.AppendUint(s.appendMiddle(append(s.appendFront(buf[:0], false), 0, 0)), uint64(len(s.Input))))
	h.Write(s.Input)
	h.Write(wire.AppendUint(buf[:0], uint64(len(s.Context))))
	h.Write(s.Context)
	h.Write(append(s.appendControls(buf[:0]), suffix...))
	h.Sum(sum[:0])
	return sum
}

// specView is a decoded spec whose fields alias the encoding.
type specView struct {
	provenance                       []byte
	priority                         Priority
	guarantee                        shard.Guarantee
	flags                            uint8
	retry                            RetryPolicy
	deadline, notBefore, lease       int64
	parent                           shard.TaskID
	affinity                         []byte
	affinityWait                     int64
	after                            []byte // 16 bytes each
	fleet, action, target            []byte
	key, by, session, description    []byte
	input, context, rollback, verify []byte
	approval, compliance             []byte
}

// readScheduling decodes the fields before the dependencies.
func (v *specView) readScheduling(r *wire.Reader) {
	v.retry = RetryPolicy{}
	v.priority, v.guarantee, v.retry.Backoff, v.flags = Priority(r.U8()), shard.Guarantee(r.U8()), Backoff(r.U8()), r.U8()
	if v.flags >= specFlagsEnd {
		r.Fail("unknown flags in a spec")
	}
	v.retry.MaxRetries = r.Uint32()
	v.retry.InitialDelayMillis, v.retry.MaxDelayMillis = r.Int(), r.Int()
	v.deadline, v.notBefore, v.lease = r.Int(), r.Int(), r.Int()
	if v.parent = (shard.TaskID{}); v.flags&specHasParent != 0 {
		if r.Fixed(v.parent[:]); v.parent.IsZero() {
			r.Fail("empty parent")
		}
	}
	if v.affinity, v.affinityWait = nil, 0; v.flags&specHasAffinity != 0 {
		if v.affinity, v.affinityWait = r.View(), r.Int(); len(v.affinity) == 0 && v.affinityWait == 0 {
			r.Fail("empty affinity")
		}
	}
	v.provenance = nil
	if v.flags&specHasProvenance != 0 {
		if v.provenance = r.View(); len(v.provenance) == 0 {
			r.Fail("empty provenance")
		}
	}
	if v.flags&specHasOutageTerms != 0 {
		v.retry.Explicit = r.Bool()
		v.retry.WaitRetries = r.Uint32()
		v.retry.ParentRetries = r.Uint32()
		if !v.retry.hasOutageTerms() {
			r.Fail("empty outage terms")
		}
	}
}

func (v *specView) read(r *wire.Reader) {
	v.readScheduling(r)
	n := r.Count(len(shard.TaskID{})) * len(shard.TaskID{})
	v.after = r.Data[r.At : r.At+n : r.At+n]
	r.At += n
	v.fleet, v.action, v.target = r.View(), r.View(), r.View()
	v.key, v.by, v.session, v.description = r.View(), r.View(), r.View(), r.View()
	v.input, v.context, v.rollback, v.verify = r.View(), r.View(), r.View(), r.View()
	v.approval, v.compliance = r.View(), r.View()
}

// spec converts the view to a Spec. It copies byte strings unless alias is set.
func (v *specView) spec(alias bool) Spec {
	raw := func(b []byte) []byte {
		switch {
		case len(b) == 0:
			return nil
		case alias:
			return b
		}
		return append([]byte(nil), b...)
	}
	s := Spec{Fleet: string(v.fleet), Action: string(v.action), Target: string(v.target), Description: string(v.description),
		Input: raw(v.input), Context: raw(v.context), Priority: v.priority, Guarantee: v.guarantee, Key: string(v.key),
		DeadlineMillis: v.deadline, NotBeforeMillis: v.notBefore, LeaseMillis: v.lease, Retry: v.retry,
		Reversible: v.flags&specReversible != 0, Rollback: raw(v.rollback), Verify: raw(v.verify), Approval: raw(v.approval),
		Compliance: raw(v.compliance), Session: string(v.session), Parent: v.parent, SubmittedBy: string(v.by),
		Affinity: string(v.affinity), AffinityWaitMillis: v.affinityWait, Provenance: raw(v.provenance)}
	if len(v.after) > 0 {
		s.After = make([]shard.TaskID, len(v.after)/len(shard.TaskID{}))
		for i := range s.After {
			copy(s.After[i][:], v.after[i*len(shard.TaskID{}):])
		}
	}
	return s
}

// decodeSpec decodes b, which must hold exactly one spec. Byte strings in the result alias b.
func decodeSpec(b []byte) (Spec, error) {
	var v specView
	r := wire.NewReader(b)
	v.read(&r)
	if err := r.End(); err != nil {
		return Spec{}, err
	}
	return v.spec(true), nil
}

// Limits of a task's affinity.
const (
	MaxAffinityBytes      = 256
	MaxAffinityWaitMillis = 3600 * 1000
)

func (s *Spec) hasAffinity() bool { return s.Affinity != "" || s.AffinityWaitMillis != 0 }

// Format returns the oldest ledger format that accepts the spec. Builds that predate that format
// cannot decode the spec, so it must not be proposed until the cluster has adopted the format.
func (s *Spec) Format() uint8 {
	if len(customerIn(s.Provenance)) > 0 {
		return shard.Format9
	}
	if s.Retry.hasOutageTerms() {
		return shard.Format6
	}
	if len(s.Provenance) > 0 {
		return shard.Format4
	}
	if s.hasAffinity() {
		return shard.Format3
	}
	return shard.Format1
}

// validateAffinity checks a spec that has an affinity key or wait.
func (t *Tasks) validateAffinity(id shard.TaskID, v *specView) shard.Outcome {
	bad := ""
	switch {
	case t.journal.Rules < shard.Format3:
		return shard.Outcome{Code: shard.UpgradeNotFinished, ID: id,
			Detail: fmt.Sprintf("shard %d uses ledger format %d, but affinity requires format %d", t.shard, t.journal.Rules, shard.Format3)}
	case len(v.affinity) > MaxAffinityBytes:
		bad = "the affinity key is too long"
	case v.affinityWait < 0 || v.affinityWait > MaxAffinityWaitMillis:
		bad = "the affinity wait is out of range"
	case len(v.affinity) == 0 && v.parent.IsZero():
		bad = "an affinity wait requires an affinity key or a parent"
	default:
		return shard.Outcome{}
	}
	return shard.Outcome{Code: shard.Invalid, ID: id, Detail: bad}
}

// describeAffinity sets the affinity fields and the ancestors of b. It decodes the spec only if the
// spec has any of them, so other tasks need no extra memory or time.
func (e *entry) describeAffinity(b *Brief) {
	b.Affinity, b.AffinityWaitMillis, b.Parent, b.ancestors = "", 0, shard.TaskID{}, ""
	if len(e.spec) <= specFlagsOffset || e.spec[specFlagsOffset]&(specHasParent|specHasAffinity) == 0 && e.flags&flagRelated == 0 {
		return
	}
	var v specView
	r := wire.NewReader(e.spec)
	v.readScheduling(&r)
	b.Affinity, b.AffinityWaitMillis, b.Parent = string(v.affinity), v.affinityWait, v.parent
	_, ancestors := splitProvenance(v.provenance)
	b.ancestors = string(ancestors)
}

// An action may name a blueprint as a qualifier: deploy@small is the action deploy, limited to
// agents with the blueprint small. Restrictions (rules, gates, certificate requirements) and
// filters therefore also match the qualified forms. Grants, such as auto-approval,
// compare the action exactly, so they never extend to an unlisted variant.

// ActionCovers reports whether action is name, or name followed by qualifiers.
func ActionCovers(name, action string) bool {
	rest, ok := strings.CutPrefix(action, name)
	return ok && (rest == "" || name != "" && rest[0] == '@')
}

// CoveringActions returns the less qualified forms of action, most specific first: without its
// last qualifier, which is how the agent registered it, and without any. It returns nil for a
// plain action. A leading @ is part of the name.
func CoveringActions(action string) []string {
	last := strings.LastIndexByte(action, '@')
	if last <= 0 {
		return nil
	}
	if first := 1 + strings.IndexByte(action[1:], '@'); first < last {
		return []string{action[:last], action[:first]}
	}
	return []string{action[:last]}
}
