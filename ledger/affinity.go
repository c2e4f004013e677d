package ledger

import "fmt"

// Limits of a task's affinity.
const (
	MaxAffinityBytes      = 256
	MaxAffinityWaitMillis = 3600 * 1000
)

func (s *Spec) hasAffinity() bool { return s.Affinity != "" || s.AffinityWaitMillis != 0 }

// Format returns the oldest ledger format that accepts the spec. Builds that predate that format
// cannot decode the spec, so it must not be proposed until the cluster has adopted the format.
func (s *Spec) Format() uint8 {
	if s.hasAffinity() {
		return Format3
	}
	return Format1
}

// validateAffinity checks a spec that has an affinity key or wait.
func (t *Tasks) validateAffinity(id TaskID, v *specView) Outcome {
	bad := ""
	switch {
	case t.journal.rules < Format3:
		return Outcome{Code: UpgradeNotFinished, ID: id,
			Detail: fmt.Sprintf("shard %d uses ledger format %d, but affinity requires format %d", t.shard, t.journal.rules, Format3)}
	case len(v.affinity) > MaxAffinityBytes:
		bad = "the affinity key is too long"
	case v.affinityWait < 0 || v.affinityWait > MaxAffinityWaitMillis:
		bad = "the affinity wait is out of range"
	case len(v.affinity) == 0 && v.parent.IsZero():
		bad = "an affinity wait requires an affinity key or a parent"
	default:
		return Outcome{}
	}
	return Outcome{Code: Invalid, ID: id, Detail: bad}
}

// describeAffinity sets the affinity fields and the parent of b. It decodes the spec only if the
// spec has any of them, so other tasks need no extra memory or time.
func (e *entry) describeAffinity(b *Brief) {
	b.Affinity, b.AffinityWaitMillis, b.Parent = "", 0, TaskID{}
	if len(e.spec) <= specFlagsOffset || e.spec[specFlagsOffset]&(specHasParent|specHasAffinity) == 0 {
		return
	}
	var v specView
	r := newReader(e.spec)
	v.readScheduling(&r)
	b.Affinity, b.AffinityWaitMillis, b.Parent = string(v.affinity), v.affinityWait, v.parent
}
