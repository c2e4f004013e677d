package ledger

import (
	"cmp"
	"slices"
	"strings"
)

// Reservation is an agent's time-limited lock on files in a repository, or on a name. It is either
// held or queued.
type Reservation struct {
	ID         TaskID // built like a task ID, so it identifies the shard
	Fleet      string
	Repository string // empty: Things holds a single name
	Things     []Thing
	Tree       string // working tree; empty: conflicts with every tree
	Shared     bool   // compatible with other shared reservations
	Strict     bool   // also conflicts across working trees
	Across     bool   // also conflicts with other fleets' reservations that set Across
	Agent      string
	Task       TaskID // released when this task finishes; zero: none
	Session    string
	Reason     string
	Millis     int64  // duration, from the grant or the last renewal
	Trust      uint32 // in thousandths; orders simultaneous requests

	Epoch       uint64 // fencing token, increasing within the shard; 0: queued
	AskedMillis int64
	HeldMillis  int64 // grant time; 0: queued
	EndMillis   int64
	Place       uint64 // arrival order; the final tie-breaker
}

// Thing is a reserved file path, glob pattern or name.
type Thing struct {
	Name string // as the caller wrote it
	Key  string // normalized for comparison; see Overlap
}

// Held reports whether the reservation has been granted.
func (r *Reservation) Held() bool { return r.Epoch != 0 }

// Reservation limits.
const (
	MaxThings       = 256     // paths per reservation
	MaxPatterns     = 16      // paths with wildcards per reservation
	MaxReservations = 1 << 14 // held or queued, per shard
	maxHoldMillis   = 366 * 24 * 3600 * 1000
	MaxEnded        = 1 << 10 // reservations or messages removed per command
)

// conflicts reports whether two reservations conflict, ignoring their working trees.
func (r *Reservation) conflicts(o *Reservation) bool {
	if r.Shared && o.Shared || r.sameOwner(o) || r.Fleet != o.Fleet && !(r.Across && o.Across) {
		return false
	}
	for i := range r.Things {
		for k := range o.Things {
			if a, b := r.Things[i].Key, o.Things[k].Key; a == b || r.Repository != "" && Overlap(a, b) {
				return true
			}
		}
	}
	return false
}

// sameOwner reports whether two reservations have the same owner: the same agent and, if both name a
// task, the same task. An owner never waits for itself.
func (r *Reservation) sameOwner(o *Reservation) bool {
	return r.Agent == o.Agent && (r.Task == o.Task || r.Task.IsZero() || o.Task.IsZero())
}

// inSeparateTrees reports whether two reservations can coexist because they are in different working trees.
func (r *Reservation) inSeparateTrees(o *Reservation) bool {
	return r.Tree != "" && o.Tree != "" && r.Tree != o.Tree && !r.Strict && !o.Strict
}

// blocks reports whether o must wait for r.
func (r *Reservation) blocks(o *Reservation) bool {
	return (r.Held() || r.before(o)) && !r.inSeparateTrees(o) && r.conflicts(o)
}

// before defines the queue order: earlier requests first, then higher trust.
func (r *Reservation) before(o *Reservation) bool { return r.compare(o) < 0 }

// same reports whether r and o are the same request.
func (r *Reservation) same(o *Reservation) bool {
	return r.Fleet == o.Fleet && r.Agent == o.Agent && r.Task == o.Task && r.Shared == o.Shared && r.Tree == o.Tree && r.Session == o.Session &&
		slices.EqualFunc(r.Things, o.Things, func(a, b Thing) bool { return a.Key == b.Key })
}

func (r *Reservation) compare(o *Reservation) int {
	return cmp.Or(cmp.Compare(r.AskedMillis, o.AskedMillis), cmp.Compare(o.Trust, r.Trust), cmp.Compare(r.Place, o.Place))
}

// validate returns a validation error that does not depend on ledger state, or "".
func (r *Reservation) validate(shard uint32) string {
	patterns := 0
	for i := range r.Things {
		x := &r.Things[i]
		if x.Name == "" || x.Key == "" || max(len(x.Name), len(x.Key)) > maxNameBytes {
			return "a path or name is missing or too long"
		}
		if strings.ContainsAny(x.Key, "*?") {
			patterns++
		}
	}
	switch {
	case r.ID.Shard() != shard:
		return "the reservation ID belongs to another shard"
	case r.Fleet == "" || r.Agent == "":
		return "fleet or agent is missing"
	case max(len(r.Fleet), len(r.Repository), len(r.Tree), len(r.Agent), len(r.Session)) > maxNameBytes || len(r.Reason) > maxErrorBytes:
		return "a name or the reason is too long"
	case len(r.Things) == 0 || len(r.Things) > MaxThings || r.Repository == "" && len(r.Things) > 1:
		return "a reservation requires either one name or a list of paths within the limit"
	case r.Repository != "" && patterns > MaxPatterns:
		return "too many paths have wildcards"
	case r.Millis <= 0 || r.Millis > maxHoldMillis:
		return "the duration is not positive or exceeds the limit"
	}
	return ""
}
