package spec

import (
	"fmt"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// LimitShard returns the home shard of a concurrency or rate limit, which counts its slots.
func (l *Limits) LimitShard(n task.LimitName) uint32 {
	return l.HomeShard(n.Fleet, "limit\x00"+n.Name)
}

// CheckLimitName validates the fleet and the name of a concurrency or rate limit.
func CheckLimitName(refuse func(format string, args ...any) *api.Error, n task.LimitName) *api.Error {
	switch {
	case n.Name == "" || n.Name == "." || n.Name == "..":
		return refuse("the limit's name is %q; use a name such as export:data", n.Name)
	case len(n.Name) > task.MaxLimitNameBytes:
		return refuse("the limit's name has %d bytes; the maximum is %d", len(n.Name), task.MaxLimitNameBytes)
	case len(n.Fleet) > task.MaxLimitNameBytes:
		return refuse("fleet_id has %d bytes; the maximum for a fleet with limits is %d", len(n.Fleet), task.MaxLimitNameBytes)
	case n.Fleet == control.EveryFleet:
		return refuse("a limit belongs to one fleet, so fleet_id must not be %s", control.EveryFleet)
	}
	if e := CheckName(refuse, "fleet_id", n.Fleet); e != nil {
		return e
	}
	return CheckName(refuse, "the limit's name", n.Name)
}

// parseLimit validates the limit of a task in the given fleet. It returns nil if the task has none.
func (l *Limits) parseLimit(in *api.TaskLimit, fleet string) (*task.LimitRef, *api.Error) {
	if in == nil {
		return nil, nil
	}
	name := task.LimitName{Fleet: fleet, Name: in.Name}
	if e := CheckLimitName(func(format string, args ...any) *api.Error { return problem.Invalid(fmt.Sprintf(format, args...)) }, name); e != nil {
		return nil, e
	}
	if len(in.Key) > task.MaxLimitKeyBytes {
		return nil, problem.Invalid(fmt.Sprintf("limit.key has %d bytes; the maximum is %d", len(in.Key), task.MaxLimitKeyBytes)).WithHint("use a shorter key, such as an ID or a hash")
	}
	if e := CheckText("limit.key", in.Key); e != nil {
		return nil, e
	}
	return &task.LimitRef{Name: in.Name, Key: in.Key, Home: l.LimitShard(name)}, nil
}

// RenderLimit converts a task's limit, which may be nil, to its API form.
func RenderLimit(l *task.LimitRef) *api.TaskLimit {
	if l == nil {
		return nil
	}
	return &api.TaskLimit{Name: l.Name, Key: l.Key}
}
