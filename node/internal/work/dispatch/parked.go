package dispatch

import "sync"

// parkedAgents lists the local agents that have a waiting lease call, longest waiting first. It lets the node
// find an idle agent without visiting the busy ones. No other lock is acquired while its lock is held.
type parkedAgents struct {
	mu struct {
		sync.Mutex
		first, last *agentSlot
		count       int
	}
}

// parkedLink is a slot's entry in parkedAgents, whose lock guards all fields but list.
type parkedLink struct {
	list       *parkedAgents
	prev, next *agentSlot
	calls      int // waiting lease calls
}

// enter records a waiting lease call of s. Pair it with leave.
func (p *parkedAgents) enter(s *agentSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.parked.calls++; s.parked.calls > 1 {
		return
	}
	s.parked.prev = p.mu.last
	if p.mu.last != nil {
		p.mu.last.parked.next = s
	} else {
		p.mu.first = s
	}
	p.mu.last = s
	p.mu.count++
}

func (p *parkedAgents) leave(s *agentSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &s.parked
	if l.calls--; l.calls > 0 {
		return
	}
	if l.prev != nil {
		l.prev.parked.next = l.next
	} else {
		p.mu.first = l.next
	}
	if l.next != nil {
		l.next.parked.prev = l.prev
	} else {
		p.mu.last = l.prev
	}
	l.prev, l.next = nil, nil
	p.mu.count--
}

// oldest returns up to limit agents, longest waiting first.
func (p *parkedAgents) oldest(limit int) []*agentSlot {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := make([]*agentSlot, 0, min(limit, p.mu.count))
	for s := p.mu.first; s != nil && len(list) < limit; s = s.parked.next {
		list = append(list, s)
	}
	return list
}

// wake calls wakeSlot for the waiting agents, longest waiting first, until it has woken want calls. The
// function gets the number still wanted and returns the number that it woke. It may see an agent twice.
func (p *parkedAgents) wake(want int, wakeSlot func(s *agentSlot, want int) int) {
	const growth = 8
	for limit := growth; want > 0; limit *= growth { // the first few agents usually suffice
		list := p.oldest(limit)
		for _, s := range list {
			if want -= wakeSlot(s, want); want <= 0 {
				return
			}
		}
		if len(list) < limit {
			return
		}
	}
}
