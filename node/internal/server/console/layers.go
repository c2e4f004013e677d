package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
)

// statusOrder lists the statuses of a check, from the least to the most serious.
var statusOrder = []string{"off", "ok", "warn", "fail"}

// layer is the health of one of the seven layers.
type layer struct {
	N                      int
	Name, Question, Status string
	Cause                  string // the detail of its most serious problem, if any
}

// check is a result of the doctor.
type check struct{ api.DoctorCheck }

// recommendedTask matches the task that a hint recommends to look at.
var recommendedTask = regexp.MustCompile(`quorate task why (\w{20,})`)

// Example returns the ID of a task that shows the problem, or "".
func (c check) Example() string {
	if m := recommendedTask.FindStringSubmatch(c.Hint); m != nil {
		return m[1]
	}
	return ""
}

// Checks returns the doctor's results by layer. A layer's most serious result is first, so its anchor leads to it.
func (f *frame) Checks() (list []check) {
	for _, c := range f.Doctor.Checks {
		list = append(list, check{c})
	}
	severity := func(c check) int { return max(slices.Index(statusOrder, c.Status), 1) }
	slices.SortStableFunc(list, func(a, b check) int { return cmp.Or(a.Layer-b.Layer, severity(b)-severity(a)) })
	return list
}

// Layers returns each layer with the worst result among its checks.
func (f *frame) Layers() (list []layer) {
	for _, x := range api.LayerTable() {
		l := layer{N: x.Layer, Name: x.Name, Question: x.Question, Status: "off"}
		for _, c := range f.Doctor.Checks {
			if c.Layer == l.N && slices.Index(statusOrder, c.Status) > slices.Index(statusOrder, l.Status) {
				l.Status = c.Status
				l.Cause = c.Detail
			}
		}
		if l.Status == "ok" {
			l.Cause = ""
		}
		list = append(list, l)
	}
	return list
}

// Diagnosed reports whether the task's explanation names a layer.
func (p taskPage) Diagnosed() bool {
	return len(p.Why.Details) > 0 && strings.HasPrefix(p.Why.Details[0], health.LayerPrefix)
}
