package ledger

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
func setPolicy[T any, P policy[T]](t *controlTable[T, P], p P, x policyChange) Outcome {
	fleet := p.key()
	old := t.get(fleet)
	switch {
	case fleet == "" || max(len(fleet), len(x.by)) > maxNameBytes:
		return invalidf("a fleet is required, and names must not exceed %d bytes", maxNameBytes)
	case p.validate() != "":
		return invalid(p.validate())
	case x.remove && old == nil, !x.remove && old != nil && P(old).detail(false) == p.detail(false):
		return Outcome{Replayed: true}
	case old == nil && t.full():
		return invalidf("the limit of %d fleets with %s is reached", t.limit, x.noun)
	case x.remove:
		t.remove(fleet)
	default:
		t.put(p)
	}
	if t.c.journal.rules < Format3 {
		x.verb = VerbFleetRetention
	}
	t.c.record(Record{Verb: x.verb, Actor: x.by, Fleet: fleet, Detail: p.detail(x.remove)})
	return Outcome{}
}
