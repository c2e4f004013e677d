package compliance

import (
	"cmp"
	"slices"
)

// Difference is a group of past decisions that share both their recorded outcome and the outcome that they
// would have under the replayed rules.
type Difference struct {
	Then    string `json:"then"`            // recorded outcome; for a pack: allow, raise_level, require_approval or refuse
	Now     string `json:"would_be"`        // replayed outcome; the same values as Then, or unknown
	Rule    string `json:"rule,omitempty"`  // the deciding rule or policy
	Unknown string `json:"needs,omitempty"` // the unrecorded field
	Count   int    `json:"count"`
	Action  string `json:"action"`  // action of the group's first decision
	Task    string `json:"task_id"` // task of the group's first decision
	Same    bool   `json:"unchanged,omitempty"`
}

// Tally counts decisions by their recorded and replayed outcomes.
type Tally struct{ found map[Difference]*Difference }

// Count adds a decision about a task. d.Count, d.Action and d.Task must be unset.
func (t *Tally) Count(d Difference, action, task string) {
	if d.Same = d.Then == d.Now && d.Unknown == ""; d.Same {
		d.Rule = ""
	}
	x := t.found[d]
	if x == nil {
		first := d
		first.Action, first.Task = action, task
		if x = &first; t.found == nil {
			t.found = map[Difference]*Difference{}
		}
		t.found[d] = x
	}
	x.Count++
}

// List returns the groups whose outcome changed, then those whose outcome is unknown, then the unchanged
// ones. Within each category, the largest group is first.
func (t *Tally) List() []Difference {
	out := make([]Difference, 0, len(t.found))
	for _, d := range t.found {
		out = append(out, *d)
	}
	order := func(d *Difference) int {
		switch {
		case d.Same:
			return 2
		case d.Unknown != "":
			return 1
		}
		return 0
	}
	slices.SortFunc(out, func(a, b Difference) int {
		return cmp.Or(cmp.Compare(order(&a), order(&b)), cmp.Compare(b.Count, a.Count), cmp.Compare(a.Then+a.Now+a.Rule+a.Unknown, b.Then+b.Now+b.Rule+b.Unknown))
	})
	return out
}
