package hook

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/node/api"
)

// progress follows a session's files from the first edit until they are committed or lost.
type progress struct {
	Work      map[string]*work `json:"work,omitempty"`      // keyed by absolute path
	Lost      []string         `json:"lost,omitempty"`      // files whose changes disappeared without a commit
	Edited    bool             `json:"edited,omitempty"`    // the session has edited a file in a git repository
	Committed bool             `json:"committed,omitempty"` // a commit has included one of those files
	Refreshed time.Time        `json:"refreshed,omitzero"`  // when all reservations were last renewed

	returned string // ID of the tool call whose end the current event reports
}

// work is the state of one edited file.
type work struct {
	Root        string    `json:"root"`
	Reservation string    `json:"reservation,omitempty"`
	Task        string    `json:"task,omitempty"`  // task that the reservation belongs to
	Base        string    `json:"base,omitempty"`  // HEAD before the last edit
	At          time.Time `json:"at"`              // time of the last edit
	Stamp       string    `json:"stamp,omitempty"` // of the file before the last edit

	Call     string `json:"call,omitempty"`     // tool call of the last edit
	Subagent string `json:"subagent,omitempty"` // subagent that made it, while that is running
	Pending  bool   `json:"pending,omitempty"`  // the tool call has not returned
	Changed  bool   `json:"changed,omitempty"`  // the file has had uncommitted changes
	Reverted bool   `json:"reverted,omitempty"` // the session itself deletes or restores the file
}

// stamp returns a value that changes when the file is written or deleted.
func stamp(file string) string {
	st, err := os.Lstat(file)
	if err != nil {
		return ""
	}
	return fmt.Sprint(st.ModTime().UnixNano(), st.Size())
}

// awaitsWrite reports whether the hook has allowed an edit that has not reached the file yet.
func (w *work) awaitsWrite(file string) bool { return w.Pending && stamp(file) == w.Stamp }

// recordEdit records that the tool call e is about to write a file.
func (s *session) recordEdit(e coding.Event, root, head, file string) *work {
	if !slices.Contains(s.Files, file) {
		s.Files, s.newFiles = append(s.Files, file), true
	}
	if s.Work == nil {
		s.Work, s.Refreshed = map[string]*work{}, time.Now()
	}
	w := &work{Root: root, Base: head, At: time.Now(), Stamp: stamp(file), Call: e.Call, Subagent: e.Subagent, Pending: true}
	if old := s.Work[file]; old != nil {
		w.Reservation, w.Task, w.Changed = old.Reservation, old.Task, old.Changed || old.Stamp != w.Stamp
		if old.Base == head {
			w.At = old.At
		}
	}
	s.Work[file], s.Edited = w, s.Edited || worktree.IsRoot(root)
	s.Lost = slices.DeleteFunc(s.Lost, func(f string) bool { return f == file })
	return w
}

// finishCalls records which tool calls and subagents are over after the event e.
func (s *session) finishCalls(e coding.Event) {
	if e.Kind == coding.AfterEdit || e.Kind == coding.AfterCommand {
		s.returned = e.Call
	}
	for _, w := range s.Work {
		switch e.Kind {
		case coding.AfterEdit, coding.AfterCommand:
			if e.Call != "" && w.Call == e.Call && !e.Background && e.Outcome != coding.Running {
				w.Pending = false
			}
		case coding.SubagentStop:
			if e.Subagent != "" && w.Subagent == e.Subagent {
				w.Pending, w.Subagent = false, ""
			}
		case coding.Stop, coding.Limit:
			w.Pending = w.Pending && w.Subagent != "" // a subagent can continue in the background
			if !w.Pending {
				w.Subagent = ""
			}
		}
	}
}

// editedRoots returns the working trees in which the session has files that are not known to be committed.
func (s *session) editedRoots() []string {
	roots := map[string]bool{}
	for _, w := range s.Work {
		roots[w.Root] = true
	}
	return slices.Sorted(maps.Keys(roots))
}

// review compares the session's files with git, forgets those that need no more protection, and returns their
// reservations. In the middle of a turn it forgets only committed files, because stashed changes may return.
func (s *session) review(ctx context.Context) (finished []string) {
	for _, root := range s.editedRoots() {
		clean, since := s.cleanFiles(ctx, root), map[string][]string{}
		for _, f := range clean {
			since[s.Work[f].Base] = append(since[s.Work[f].Base], f)
		}
		for base, files := range since {
			first := slices.MinFunc(files, func(a, b string) int { return s.Work[a].At.Compare(s.Work[b].At) })
			committed, err := worktree.CommittedSince(ctx, root, base, s.Work[first].At, files)
			if err != nil {
				continue
			}
			for _, f := range files {
				w := s.Work[f]
				if !committed[f] && !s.Idle {
					continue
				}
				if !committed[f] && w.Changed && !w.Reverted {
					s.Lost = append(s.Lost, f)
				}
				if w.Reservation != "" {
					finished = append(finished, w.Reservation)
				}
				s.Committed = s.Committed || committed[f]
				delete(s.Work, f)
			}
		}
	}
	return finished
}

// cleanFiles returns the session's files in one working tree that have no uncommitted change and expect none.
func (s *session) cleanFiles(ctx context.Context, root string) []string {
	var files []string
	for f, w := range s.Work {
		if w.Root == root && !w.awaitsWrite(f) { // checked before the status, which a write could otherwise follow
			files = append(files, f)
		}
	}
	if len(files) == 0 || !worktree.IsRoot(root) {
		return nil
	}
	states, err := worktree.Status(ctx, root, files...)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(files, func(f string) bool {
		w := s.Work[f]
		w.Changed = w.Changed || states[f] != worktree.Clean || stamp(f) != w.Stamp
		if states[f] == worktree.Clean && !w.Pending && w.Call == s.returned && w.Call != "" {
			w.Reverted = true // the session's own edit has restored the committed content
		}
		return states[f] != worktree.Clean
	})
}

// maxConcurrentReleases limits the release requests in flight.
const maxConcurrentReleases = 16

// release releases the session's reservations with the given IDs.
func (s *session) release(ctx context.Context, ids []string, reason string) (err error) {
	for chunk := range slices.Chunk(ids, maxConcurrentReleases) {
		var calls []func() error
		for _, id := range chunk {
			calls = append(calls, func() error { return s.cl.Release(ctx, id, reason) })
		}
		if err = errors.Join(err, runConcurrently(calls...)); isUnavailable(err) {
			break
		}
	}
	return err
}

// releaseFinished releases the files that have no uncommitted changes any more.
func (s *session) releaseFinished(ctx context.Context) error {
	return s.release(ctx, s.review(ctx), "the file has no uncommitted changes")
}

// refreshInterval is the minimum time between renewals of all of a working session's reservations.
const refreshInterval = fileReservationTTL / 10

// refresh renews the session's task and then its reservations, which end with the task. Unless now is true, it
// does nothing if the last renewal was recent. It never takes back a reservation that a person has released.
func (s *session) refresh(ctx context.Context, now bool) error {
	if len(s.Work) == 0 || !now && time.Since(s.Refreshed) < refreshInterval {
		return ignoreRejection(s.renew(ctx, false))
	}
	if err := s.renew(ctx, true); err != nil {
		return ignoreRejection(err) // the next edit finds out who has the task
	}
	held, err := s.reservations(ctx, api.ReservationFilter{AgentID: s.id, TaskID: s.Task})
	ours := map[string]bool{}
	for _, w := range s.Work {
		ours[w.Reservation] = true
	}
	var again []api.NewReservation
	for i := range held {
		if r := &held[i]; ours[r.ReservationID] {
			again = append(again, api.NewReservation{AgentID: s.id, FleetID: r.FleetID, Repository: r.Repository, Tree: r.Tree, Paths: r.Paths,
				TaskID: r.TaskID, Reason: r.Reason, TTLSeconds: fileReservationTTL.Seconds(), NoWait: true})
		}
	}
	if err == nil {
		_, err = s.reserveMany(ctx, again)
	}
	if err == nil {
		s.Refreshed = time.Now()
	}
	return err
}

func ignoreRejection(err error) error {
	if isRejection(err) {
		return nil
	}
	return err
}
