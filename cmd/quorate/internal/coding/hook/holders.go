package hook

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
)

// access is the way in which a session is about to use files.
type access int

const (
	writing    access = iota // an edit or a shell write
	discarding               // a git command that changes only its own working tree, even under the strict rule
	committing               // the pre-commit check
)

// conflict is a file that another agent holds.
type conflict struct {
	path        string           // relative to the root of the working tree
	reservation *api.Reservation // nil if the holder is a subagent of the same session
	subagent    string
}

// conflicts decides which files other agents hold. It is the only such decision: edits, shell writes, git
// commands and the pre-commit check all use it. Reservations of dead holders and of committed files do not count.
//
// The argument files returns resolved, absolute paths. It receives the reservations of other agents that apply to
// the working tree, and is not called if no other agent can hold a file.
func (s *session) conflicts(ctx context.Context, t worktree.Tree, how access, files func(held []api.Reservation) []string) ([]conflict, error) {
	held, err := s.heldByOthers(ctx, t, how)
	if len(held) == 0 && s.subagent == "" {
		return nil, err
	}
	own := api.Reservation{} // subagents hold the session's files against each other
	for f, w := range s.Work {
		if rel, _ := worktree.Rel(t.Root, f); w.Root == t.Root && w.Subagent != "" {
			own.Paths = append(own.Paths, rel)
		}
	}
	paths := files(append(slices.Clip(held), own))
	if list := s.siblingConflicts(t, paths); len(list) > 0 || err != nil {
		return list, err
	}
	list, err := s.match(ctx, t, held, paths)
	if how == committing { // git's own hooks run with a temporary index, so they must not inspect a peer's files
		return slices.DeleteFunc(list, func(c conflict) bool { return s.abandoned(readPeer(c.reservation.AgentID)) }), err
	}
	if len(list) == 0 || !s.reclaim(ctx, list) {
		return list, err
	}
	if held, err = s.heldByOthers(ctx, t, how); err != nil {
		return list, err
	}
	return s.match(ctx, t, held, paths)
}

// exactly returns a fixed list of files for conflicts.
func exactly(files []string) func([]api.Reservation) []string {
	return func([]api.Reservation) []string { return files }
}

// siblingConflicts returns the files that another running subagent of this session has edited. Subagents share
// the session's reservations, so the main conversation and a subagent never block each other.
func (s *session) siblingConflicts(t worktree.Tree, files []string) (list []conflict) {
	for _, f := range files {
		if w := s.Work[f]; w != nil && s.subagent != "" && w.Subagent != "" && w.Subagent != s.subagent && time.Since(w.At) < fileReservationTTL {
			rel, _ := worktree.Rel(t.Root, f)
			list = append(list, conflict{path: rel, subagent: w.Subagent})
		}
	}
	return list
}

// reservations returns all held reservations that match f.
func (s *session) reservations(ctx context.Context, f api.ReservationFilter) (list []api.Reservation, err error) {
	f.State, f.Limit = api.ReservationHeld, api.MaxPage
	for {
		page, err := s.cl.Reservations(ctx, f)
		if err != nil {
			return nil, err
		}
		if list, f.Cursor = append(list, page.Reservations...), page.NextCursor; f.Cursor == "" {
			return list, nil
		}
	}
}

// heldByOthers returns the reservations of other agents that apply to a working tree.
func (s *session) heldByOthers(ctx context.Context, t worktree.Tree, how access) ([]api.Reservation, error) {
	all, err := s.reservations(ctx, api.ReservationFilter{Repository: t.Repository})
	rules := map[string]api.ReservationRule{}
	rule := func(fleet string) api.ReservationRule {
		if _, known := rules[fleet]; !known && err == nil {
			rules[fleet], err = s.cl.ReservationRule(ctx, fleet)
		}
		return rules[fleet]
	}
	all = slices.DeleteFunc(all, func(r api.Reservation) bool {
		own := cmp.Or(s.fleet, r.FleetID) // a person who commits has no fleet
		switch {
		case s.owns(&r), how == committing && r.Mode == api.ModeShared:
			return true
		case own != r.FleetID && !(rule(own).Across && rule(r.FleetID).Across):
			return true
		case r.Tree == "" || r.Tree == t.ID:
			return false
		}
		return how == discarding || !rule(own).Strict && !rule(r.FleetID).Strict
	})
	return all, err
}

// maxPatternChecks limits the requests that compare files with reserved wildcard patterns, at one request a file.
// Any further file that a pattern could match counts as reserved.
const maxPatternChecks = 1000

// match pairs files with the reservations that cover them. Only the cluster can evaluate wildcards.
func (s *session) match(ctx context.Context, t worktree.Tree, held []api.Reservation, files []string) (list []conflict, err error) {
	plain, patterns := map[string]*api.Reservation{}, map[string]*api.Reservation{}
	var prefixes []string
	var owners []*api.Reservation // of prefixes
	for i := range held {
		for _, p := range held[i].Paths {
			key := strings.TrimSuffix(pathKey(p), "/**")
			if wildcard := strings.IndexAny(key, "*?"); wildcard >= 0 {
				patterns[held[i].ReservationID], prefixes, owners = &held[i], append(prefixes, key[:wildcard]), append(owners, &held[i])
			} else {
				plain[key] = &held[i]
			}
		}
	}
	checks := 0
	for _, f := range files {
		rel, _ := worktree.Rel(t.Root, f)
		key := pathKey(rel)
		r := plain[key]
		for dir := key; r == nil && strings.Contains(dir, "/"); r = plain[dir] {
			dir = dir[:strings.LastIndexByte(dir, '/')]
		}
		switch i := slices.IndexFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }); {
		case r != nil || key == "" || i < 0:
		case checks == maxPatternChecks:
			r = owners[i]
		default:
			checks++
			overlapping, err := s.reservations(ctx, api.ReservationFilter{Repository: t.Repository, Path: rel})
			if err != nil {
				return list, err
			}
			for i := range overlapping {
				r = cmp.Or(r, patterns[overlapping[i].ReservationID])
			}
		}
		if r != nil {
			list = append(list, conflict{path: rel, reservation: r})
		}
	}
	return list, nil
}

// pathKey returns the form in which the cluster compares a path, or "" if it cannot be reserved.
func pathKey(path string) string {
	if keys, err := repopath.Paths([]string{path}); err == nil && len(keys) == 1 {
		return keys[0].Key
	}
	return ""
}

// reclaim releases the conflicting reservations that peers no longer need, and reports whether it may have released any.
func (s *session) reclaim(ctx context.Context, list []conflict) (released bool) {
	byAgent := map[string][]*api.Reservation{}
	for _, c := range list {
		if id := c.reservation.AgentID; !slices.Contains(byAgent[id], c.reservation) {
			byAgent[id] = append(byAgent[id], c.reservation)
		}
	}
	for id, held := range byAgent {
		saved := readPeer(id)
		switch {
		case saved == nil || saved.Program == "": // another user, host or release: its state is unknown
		case s.abandoned(saved):
			_ = s.endAbandoned(ctx, saved) // on failure, the reservations still apply
			released = true
		default:
			_ = s.asPeer(ctx, saved, func(p *session) error {
				ids := p.unneeded(ctx, held)
				released = released || len(ids) > 0
				return p.release(ctx, ids, "the file has no uncommitted changes, and "+s.id+" needs it")
			})
		}
	}
	return released
}

// unneeded returns the session's reservations that protect no work. In addition to the files that the session has
// edited, it examines the given reservations, which may have arrived with a handoff.
func (s *session) unneeded(ctx context.Context, held []*api.Reservation) []string {
	ids := s.review(ctx)
	for _, r := range held {
		root, local := strings.CutPrefix(r.Tree, logins.Hostname()+":")
		if !s.Idle || !local || r.TaskID == "" || r.TaskID != s.Task || slices.Contains(ids, r.ReservationID) {
			continue
		}
		var files []string
		for _, p := range r.Paths {
			if f := filepath.Join(root, p); s.Work[f] == nil && !strings.ContainsAny(p, "*?") {
				files = append(files, f)
			}
		}
		if len(files) == len(r.Paths) {
			if states, err := worktree.Status(ctx, root, files...); err == nil && len(states) == 0 {
				ids = append(ids, r.ReservationID)
			}
		}
	}
	return ids
}

func (c conflict) String() string {
	r := c.reservation
	if r == nil {
		return fmt.Sprintf("%s is reserved by subagent %s, which runs in parallel with you", c.path, display.Short(c.subagent, 60))
	}
	text := fmt.Sprintf("%s is reserved by %s%s", c.path, r.AgentID, display.Reason(redactedExcerpt(r.Reason, MaxExcerpt)))
	if r.EndsAt != nil {
		text += ", until " + r.EndsAt.Local().Format("15:04") + " at the latest unless that agent keeps working"
	}
	return text
}

// maxListed limits the files and reservations that a refusal names.
const maxListed = 10

const refusalAdvice = "Do not change it by other means. Do other work first, wait for the reservation to end, or ask your user to have the other agent finish."

// refusal tells the model who holds the files and what to do instead. It returns "" for an empty list.
func refusal(list []conflict, advice string) string {
	if len(list) == 0 {
		return ""
	}
	text := list[0].String() + "."
	var paths []string
	for _, c := range list[1:min(len(list), maxListed)] {
		paths = append(paths, c.path)
	}
	if len(paths) > 0 {
		text += fmt.Sprintf(" %d more files are reserved, including %s.", len(list)-1, strings.Join(paths, ", "))
	}
	if list[0].reservation == nil {
		return text + " Do not change it by other means. Do other work, and describe the change that you need in your result."
	}
	return fmt.Sprintf("%s %s If that agent is no longer working, your user can run `%s`.", text, advice, releaseCommand(list))
}

// releaseCommand returns the command that frees the files.
func releaseCommand(list []conflict) string {
	var ids []string
	for _, c := range list {
		if id := c.reservation.ReservationID; !slices.Contains(ids, id) {
			if ids = append(ids, id); len(ids) > maxListed {
				return "quorate reservation release --agent " + list[0].reservation.AgentID
			}
		}
	}
	return "quorate reservation release --id " + strings.Join(ids, ",")
}
