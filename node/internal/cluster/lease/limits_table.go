package lease

import "maps"

// Lease tables index leases by agent, so an agent's usage is known even when its node is down.

// holderList is an intrusive list of the slots that one agent holds.
type holderList struct {
	first uint32 // slot + 1; 0: none
	count int
}

// holderLink links a slot into its holder's list.
type holderLink struct {
	by         *holderList // nil: no holder
	prev, next uint32      // slot + 1; 0: none
}

// holdersKept is the minimum number of indexed agents at which the agents without leases are removed from the
// index.
const holdersKept = 1024

// holderIndex maps agents to their slots.
type holderIndex struct {
	of    map[string]*holderList
	prune int // size that triggers pruning
}

// list returns an agent's list, creating it if necessary.
func (x *holderIndex) list(agent string) *holderList {
	h := x.of[agent]
	if h != nil {
		return h
	}
	if x.of == nil {
		x.of = map[string]*holderList{}
	}
	if len(x.of) >= max(x.prune, holdersKept) {
		maps.DeleteFunc(x.of, func(_ string, h *holderList) bool { return h.count == 0 })
		x.prune = 2 * len(x.of)
	}
	h = &holderList{}
	x.of[agent] = h
	return h
}

// linkHolder records that the agent holds the task in slot i, or will hold it once its lease commits.
// Self-declared actions have their own index, because limits do not apply to them. Call with the lock held.
func (d *Table) linkHolder(i uint32, agent string) {
	s := d.slot(i)
	d.unlinkHolder(i)
	index := &d.mu.holders
	if s.brief.Self {
		index = &d.mu.actors
	}
	h := index.list(agent)
	if s.holderLink = (holderLink{by: h, next: h.first}); h.first != 0 {
		d.slot(h.first - 1).prev = i + 1
	}
	h.first = i + 1
	h.count++
}

// unlinkHolder removes slot i from its holder's list, if any. Call with the lock held.
func (d *Table) unlinkHolder(i uint32) {
	x := &d.slot(i).holderLink
	if x.by == nil {
		return
	}
	if x.prev != 0 {
		d.slot(x.prev - 1).next = x.next
	} else {
		x.by.first = x.next
	}
	if x.next != 0 {
		d.slot(x.next - 1).prev = x.prev
	}
	x.by.count--
	*x = holderLink{}
}

// HeldBy lists up to MaxLeases of an agent's leases in the shard and counts the rest. The result knows is
// false until the table has recovered all leases.
func (d *Table) HeldBy(agent string) (list []remoteLease, more int, knows bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened {
		return nil, 0, false
	}
	h := d.mu.holders.of[agent]
	if h == nil {
		return nil, 0, true
	}
	for at := h.first; at != 0 && len(list) < MaxLeases; {
		s := d.slot(at - 1)
		list = append(list, remoteLease{ID: s.brief.ID, Capability: s.brief.Capability})
		at = s.next
	}
	return list, h.count - len(list), true
}
