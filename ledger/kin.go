package ledger

// Kin is an unfinished task that has a parent or belongs to a session.
type Kin struct {
	ID, Parent TaskID
	State      State
	Role       Role
	After      []TaskID // declared dependencies
}

// KinOf selects the unfinished tasks of a fleet's session. If Session is empty, it selects all
// unfinished tasks that have a parent.
type KinOf struct{ Fleet, Session string }

// Kin lists the matching tasks with IDs greater than after, in ID order. It examines a bounded
// number of tasks. If more is true, call it again with next.
func (t *Tasks) Kin(of KinOf, after TaskID) (list []Kin, next TaskID, more bool) {
	next = after
	seen := 0
	for w := t.order.from(after); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return list, next, false
		}
		if seen == scanTasks {
			return list, next, true
		}
		next = it.id
		seen++
		e := t.slab.at(it.place)
		if e.state.Terminal() || e.evicted() || e.flags&flagRelated == 0 || of.Session != "" && e.class.fleet != of.Fleet {
			continue
		}
		var v specView
		r := newReader(e.spec)
		v.read(&r)
		if of.Session != "" && string(v.session) != of.Session || of.Session == "" && v.parent.IsZero() {
			continue
		}
		k := Kin{ID: e.id, Parent: v.parent, State: e.state}
		if e.x != nil {
			k.Role = e.x.Role
		}
		for b := v.after; len(b) > 0; b = b[len(TaskID{}):] {
			k.After = append(k.After, TaskID(b))
		}
		list = append(list, k)
	}
}
