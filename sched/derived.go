package sched

// A derived class has the fleet and capability of another class, and queues of its own. A scheduler creates up to
// MaxClasses of them, besides the classes of ClassOf. Beyond that, their handles share the other class's queues.

import "slices"

// StartedClass returns the class for work of class id that has already begun. Under [Config.StrictPriority], its
// handles go first within their band.
func (s *Scheduler) StartedClass(id Class) Class {
	c := s.class(id)
	if started := c.started.Load(); started != nil {
		return started.id
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.started.Load() == nil {
		c.started.Store(s.derive(c, classKind{started: true}))
	}
	return c.started.Load().id
}

// Partition returns a class whose queues are merged by ready time with those of class id. Queues are FIFO, so a
// sequence of handles that are older than the queued ones needs its own partition. The caller chooses the key.
// A [Front] of class id includes its partitions. Do not use a partition in [Lanes].
func (s *Scheduler) Partition(id Class, key uint32) Class {
	c := s.class(id)
	if part := c.partition(key); part != nil {
		return part.id
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if part := c.partition(key); part != nil {
		return part.id
	}
	part := s.derive(c, classKind{started: c.front.started, part: true})
	if part != c {
		part.key = key
		c.addPart(part)
	}
	return part.id
}

func (c *class) partition(key uint32) *class {
	for _, part := range *c.parts.Load() {
		if !part.front.tickets && part.key == key {
			return part
		}
	}
	return nil
}

// addPart makes another class's queues count as those of c. Call with the scheduler's lock held.
func (c *class) addPart(part *class) {
	parts := append(slices.Clone(*c.parts.Load()), part)
	c.parts.Store(&parts)
}

// derive returns a new derived class, or c if there are too many. Call with the lock held.
func (s *Scheduler) derive(c *class, kind classKind) *class {
	if s.mu.derived >= MaxClasses {
		return c
	}
	s.mu.derived++
	return s.addClass(className{c.fleet, c.name}, kind)
}
