package control

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// PurgeControlRows deletes a fleet's rows of the kinds with the rule [shard.PurgeRows]. The outcome is [shard.Exists] unless the
// fleet's record has the given revision, so a late duplicate deletes nothing of a later fleet of that name.
type PurgeControlRows struct {
	Fleet    string
	Revision uint64
	By       string

	// LastRecords has the number of the last audit record of each task shard, from shard 1; see [PurgedFleet].
	LastRecords []uint64
}

func (c *Control) purgeRows(x *PurgeControlRows) shard.Outcome {
	id := ResourceID{FleetResource, x.Fleet, x.Fleet}
	if detail := id.validate(x.By); detail != "" {
		return invalid(detail)
	}
	record, found := c.resources.value(id.key())
	if !found || record.Revision != x.Revision {
		return revisionConflict(record.Revision)
	}
	var deleted []string
	for _, k := range shard.StoredKinds {
		if k.Purge == shard.PurgeRows && k.Place == shard.InControlShard && c.purgeKind(k, x) {
			deleted = append(deleted, k.Name)
		}
	}
	if deleted != nil {
		c.record(shard.Record{Verb: shard.VerbEvict, Fleet: x.Fleet, Actor: x.By,
			Detail: fmt.Sprintf("the rows of kind %s, because the fleet is purged", strings.Join(deleted, ", "))})
	}
	marked := c.markPurged(x)
	return shard.Outcome{Replayed: deleted == nil && !marked}
}

// purgeKind deletes a fleet's rows of one kind, and reports whether there were any.
func (c *Control) purgeKind(k shard.StoredKind, x *PurgeControlRows) bool {
	owns := func(holder string) bool { return c.heldBy(x.Fleet, holder) }
	switch k.ID[0] {
	case rowIdentity:
		return removeRows(&c.identities, func(i *Identity) bool { return owns(i.Agent) })
	case rowCertificate:
		return removeRows(&c.certificates, func(y *Certificate) bool { return owns(y.Agent) || owns(y.Subject) })
	case rowOpinions:
		return removeRows(&c.opinions, func(r *ratings) bool { return owns(r.about) })
	case rowTally:
		holders := map[string]bool{} // owns reads the table
		for _, t := range c.tallies.rows {
			holders[t.Agent] = owns(t.Agent)
		}
		return removeRows(&c.tallies, func(t *Tally) bool { return holders[t.Agent] })
	case rowOwner:
		return removeRows(&c.owners, func(o *owner) bool { return o.fleet == x.Fleet })
	case rowPitfall:
		return c.purgePitfalls(x.Fleet)
	case rowLeadership:
		return c.purgeLeadership(x.Fleet)
	}
	panic("ledger: invariant: a purge cannot delete rows of kind " + k.Name)
}

// heldBy reports whether an agent ID or a deployment belongs to a fleet. A tally remembers the owner of a deregistered agent.
func (c *Control) heldBy(fleet, holder string) bool {
	t, _ := c.tallies.value(holder)
	return c.Owner(holder) == fleet || t.Owner == fleet || deployedIn(fleet, holder)
}

// deployedIn reports whether a holder is a deployment of agents that are dedicated to a fleet.
func deployedIn(fleet, holder string) bool {
	name, found := strings.CutPrefix(holder, fleet+"/")
	return found && !strings.Contains(name, "/") // otherwise the slash may be part of another fleet's name
}

func (c *Control) purgePitfalls(fleet string) bool {
	return removeRows(&c.pitfalls, func(p *Pitfall) bool {
		if p.Fleet == fleet {
			c.pitfallBytes -= p.size()
		}
		return p.Fleet == fleet
	})
}

// purgeLeadership keeps the fleet's term as the floor for new fleets, because a term is a fencing token.
func (c *Control) purgeLeadership(fleet string) bool {
	l, found := c.leaderships.value(fleet)
	if found {
		c.leaderships.remove(fleet)
		c.raiseTerms(l.Term)
	}
	return found
}
