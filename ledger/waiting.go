package ledger

// Waiting is the number and the encoded size of a fleet's tasks that are submitted, awaiting approval or ready.
// It is derived from the tasks, and no command depends on it.
type Waiting struct{ Tasks, Bytes int64 }

// waitingIndex holds a shard's [Waiting] by fleet.
type waitingIndex struct {
	byFleet   map[string]*Waiting
	lastFleet string // caches one lookup, because consecutive commands mostly share a fleet
	last      *Waiting
}

// maxIdleFleets is the size of a waitingIndex above which it forgets fleets that have no waiting task.
const maxIdleFleets = 1024

func (x *waitingIndex) of(fleet string) *Waiting {
	if x.last != nil && x.lastFleet == fleet {
		return x.last
	}
	if len(x.byFleet) > maxIdleFleets && x.last.Tasks == 0 {
		delete(x.byFleet, x.lastFleet)
	}
	if x.lastFleet, x.last = fleet, x.byFleet[fleet]; x.last == nil {
		if x.last = new(Waiting); x.byFleet == nil {
			x.byFleet = map[string]*Waiting{}
		}
		x.byFleet[fleet] = x.last
	}
	return x.last
}

// update counts or uncounts a task after its state was set.
func (x *waitingIndex) update(e *entry) {
	waits := e.state == StateReady || e.state == StateSubmitted || e.state == StateAwaitingApproval
	if !waits && e.waiting == 0 {
		return
	}
	w := x.of(e.class.fleet)
	if e.waiting != 0 {
		w.Tasks, w.Bytes, e.waiting = w.Tasks-1, w.Bytes-int64(e.waiting), 0
	}
	if waits {
		if e.waiting = uint32(e.specBytes()); e.x != nil {
			e.waiting += uint32(len(e.x.Terms.Snapshot))
		}
		w.Tasks, w.Bytes = w.Tasks+1, w.Bytes+int64(e.waiting)
	}
}

// Waiting returns the waiting tasks of one fleet, or of every fleet if fleet is empty. It omits the leased tasks,
// which the caller lists because most leases are not in the log.
func (t *Tasks) Waiting(fleet string, leased []TaskID) map[string]Waiting {
	out := map[string]Waiting{}
	if fleet == "" {
		for name, w := range t.waiting.byFleet {
			out[name] = *w
		}
	} else if w := t.waiting.byFleet[fleet]; w != nil {
		out[fleet] = *w
	}
	for k := range leased {
		i := t.byID.find((*[16]byte)(&leased[k]))
		if i == 0 {
			continue
		}
		if e := t.slab.at(i); e.waiting != 0 && (fleet == "" || e.class.fleet == fleet) {
			w := out[e.class.fleet]
			out[e.class.fleet] = Waiting{w.Tasks - 1, w.Bytes - int64(e.waiting)}
		}
	}
	return out
}

// MayHaveKey reports whether a task may have an idempotency key. It reads no checkpoint, and only false is certain.
func (t *Tasks) MayHaveKey(fleet, key string) bool {
	hash := keyHash([]byte(fleet), []byte(key))
	_, isID := idInKey([]byte(key))
	return isID || t.keys.mayHave(&hash)
}
