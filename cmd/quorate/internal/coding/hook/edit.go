package hook

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/node/api"
)

// fileSet is a set of files in one working tree. The paths are absolute, with symbolic links resolved.
type fileSet struct {
	tree  worktree.Tree
	files []string
}

// byTree groups resolved paths by working tree. It omits files outside any project, which are not shared, and
// git's own files.
func (s *session) byTree(ctx context.Context, files []string, project string) (list []fileSet) {
	seen := map[string]bool{}
	for _, f := range files {
		t, err := s.tree(ctx, filepath.Dir(f), project)
		if err != nil || seen[f] || within(filepath.Join(t.Root, ".git"), f) || !within(t.Root, f) {
			continue
		}
		i := slices.IndexFunc(list, func(c fileSet) bool { return c.tree.Root == t.Root })
		if i < 0 {
			i, list = len(list), append(list, fileSet{tree: t})
		}
		list[i].files, seen[f] = append(list[i].files, f), true
	}
	return list
}

func within(dir, file string) bool {
	_, ok := worktree.Rel(dir, file)
	return ok
}

// editedFiles returns the files that an edit tool writes.
func editedFiles(e coding.Event) (files []string) {
	for _, f := range e.Files {
		files = append(files, worktree.Resolve(e.Dir, f))
	}
	return files
}

// reserveChanges reserves the files that the tool call e is about to write. If the call must be denied, it
// returns the reason and keeps no new reservation.
func (s *session) reserveChanges(ctx context.Context, e coding.Event, list []fileSet) (why string, err error) {
	if len(list) == 0 || s.run.crew {
		return "", nil
	}
	for _, c := range list {
		if why := refusal(s.siblingConflicts(c.tree, c.files), ""); why != "" {
			return why, nil
		}
	}
	heads := make([]string, len(list))
	granted := map[string]api.Reservation{}
	err = runConcurrently(func() error {
		for i, c := range list {
			heads[i] = worktree.Head(context.WithoutCancel(ctx), c.tree.Root)
		}
		return nil
	}, func() (err error) {
		why, err = s.reserveAll(ctx, list, granted)
		return err
	})
	if why != "" {
		return why, errors.Join(err, s.release(ctx, s.newlyGranted(granted), "the edit was refused"))
	}
	for i, c := range list { // without a cluster the edit proceeds too
		for _, f := range c.files {
			if w := s.recordEdit(e, c.tree.Root, heads[i], f); granted[f].ReservationID != "" {
				w.Reservation, w.Task = granted[f].ReservationID, s.Task
			}
		}
	}
	if isUnavailable(err) {
		return "", err
	}
	return "", errors.Join(err, s.reserveEarlierWork(ctx), s.saveContext(ctx, false))
}

// newlyGranted returns the granted reservations of files that the session has not edited.
func (s *session) newlyGranted(granted map[string]api.Reservation) (ids []string) {
	for f := range granted {
		if s.Work[f] == nil && !slices.Contains(s.Files, f) {
			ids = append(ids, granted[f].ReservationID)
		}
	}
	return ids
}

// reserveAll reserves the files under the session's task, and adds the reservations to granted.
func (s *session) reserveAll(ctx context.Context, list []fileSet, granted map[string]api.Reservation) (why string, err error) {
	if why, err = s.ensureTask(ctx, list[0].tree.Repository); why != "" {
		s.Work = nil // the files belong to the agent that took over
	}
	if why != "" || isUnavailable(err) {
		return why, err
	}
	for _, c := range list {
		if why, err = s.reserve(ctx, c, granted); why != "" || err != nil {
			break
		}
	}
	return why, err
}

// reserve reserves each file separately, so that each can be released when it is committed.
func (s *session) reserve(ctx context.Context, c fileSet, granted map[string]api.Reservation) (why string, err error) {
	refused, cause, err := s.tryReserve(ctx, c, s.Task, granted)
	if len(refused) == 0 {
		return "", err
	}
	list, err := s.conflicts(ctx, c.tree, writing, exactly(refused))
	if len(list) > 0 {
		return refusal(list, refusalAdvice), err
	}
	// The files are free now, or the session holds them under another task, which it received by handoff.
	own, _ := s.reservations(ctx, api.ReservationFilter{Repository: c.tree.Repository, AgentID: s.id})
	tasks := []string{s.Task}
	for i := range own {
		if s.owns(&own[i]) && !slices.Contains(tasks, own[i].TaskID) {
			tasks = append(tasks, own[i].TaskID)
		}
	}
	for _, task := range tasks {
		var again error
		if c.files = refused; err == nil {
			refused, again, err = s.tryReserve(ctx, c, task, granted)
		}
		if err == nil && len(refused) == 0 {
			return "", nil
		}
		cause = cmp.Or(again, cause)
	}
	return cause.Error() + ". " + refusalAdvice + " Your user can free it with `quorate reservation list` and `quorate reservation release --id ID`.", err
}

// tryReserve makes one request for the files. It returns those that the cluster refused, with its explanation.
func (s *session) tryReserve(ctx context.Context, c fileSet, task string, granted map[string]api.Reservation) (refused []string, cause, err error) {
	requests := make([]api.NewReservation, len(c.files))
	for i, f := range c.files {
		rel, _ := worktree.Rel(c.tree.Root, f)
		requests[i] = api.NewReservation{AgentID: s.id, Repository: c.tree.Repository, Tree: c.tree.ID, Paths: []string{rel}, TaskID: task,
			Reason: cmp.Or(s.Prompt, "editing"), TTLSeconds: fileReservationTTL.Seconds(), NoWait: true}
	}
	results, err := s.reserveMany(ctx, requests)
	s.Offline = s.Offline && err != nil
	for i := range results {
		switch r := &results[i]; {
		case r.Error == nil:
			granted[c.files[i]] = *r
		case r.Error.Code == "reserved":
			refused, cause = append(refused, c.files[i]), r.Error
		case err == nil:
			err = r.Error
		}
	}
	return refused, cause, err
}

func (s *session) reserveMany(ctx context.Context, requests []api.NewReservation) (results []api.Reservation, err error) {
	for batch := range slices.Chunk(requests, api.MaxBatch) {
		more, err := s.cl.ReserveMany(ctx, batch, 0)
		if err != nil {
			return results, err
		}
		results = append(results, more...)
	}
	return results, nil
}

// reserveEarlierWork reserves the uncommitted files that the session edited while no node was reachable, or under
// a task that has ended. It tries once, because another agent may hold them by now.
func (s *session) reserveEarlierWork(ctx context.Context) error {
	var files []string
	for f, w := range s.Work {
		if w.Task != s.Task {
			files = append(files, f)
		}
	}
	granted := map[string]api.Reservation{}
	for _, c := range s.byTree(ctx, files, s.Dir) {
		if _, _, err := s.tryReserve(ctx, c, s.Task, granted); isUnavailable(err) {
			return err
		}
	}
	for _, f := range files {
		s.Work[f].Reservation, s.Work[f].Task = granted[f].ReservationID, s.Task
	}
	return nil
}
