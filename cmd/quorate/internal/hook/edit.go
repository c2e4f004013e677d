package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
)

// edit reserves the files that the agent is about to change. If the edit must be denied, it returns
// the reason.
func (s *session) edit(ctx context.Context, e coding.Event) (why string, err error) {
	requests := map[string]*api.NewReservation{}
	var order []string
	for _, f := range e.Files {
		if !filepath.IsAbs(f) {
			f = filepath.Join(e.Dir, f)
		}
		tree, err := s.tree(ctx, filepath.Dir(f), e.Dir)
		if err != nil {
			continue // files outside a project are not shared
		}
		rel, err := tree.Path(filepath.Dir(f), f)
		if err != nil {
			continue
		}
		r := requests[tree.Root]
		if r == nil {
			r = &api.NewReservation{AgentID: s.id, Repository: tree.Repository, Tree: tree.ID, NoWait: true,
				Reason: cmp.Or(s.Prompt, "editing"), TTLSeconds: fileReservationTTL.Seconds()}
			requests[tree.Root], order = r, append(order, tree.Root)
		}
		r.Paths = append(r.Paths, strings.TrimSuffix(rel, "/"))
	}
	if len(order) == 0 {
		return "", nil
	}
	if why, err = s.ensureTask(ctx, requests[order[0]].Repository); why != "" || isUnavailable(err) {
		return why, err
	}
	for _, root := range order {
		r := requests[root]
		r.TaskID = s.Task
		if why, err = s.reserve(ctx, r); why != "" || err != nil {
			return why, err
		}
		for _, p := range r.Paths {
			if at := filepath.Join(root, p); !slices.Contains(s.Files, at) {
				s.Files, s.newFiles = append(s.Files, at), true
			}
		}
	}
	return "", s.saveContext(ctx, false)
}

// reserve reserves files. On a conflict it returns a message for the model that names the holder.
func (s *session) reserve(ctx context.Context, r *api.NewReservation) (why string, err error) {
	_, err = s.cl.Reserve(ctx, *r, 0)
	s.Offline = s.Offline && err != nil
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "reserved" {
		return "", err
	}
	const advice = " Do not change it by other means. Do other work first, wait for the reservation to end, or ask your user to have the other agent finish."
	rest := *r
	rest.Paths = nil
	for _, p := range r.Paths {
		page, listErr := s.cl.Reservations(ctx, api.ReservationFilter{Repository: r.Repository, Path: p, State: api.ReservationHeld, Limit: 10})
		if listErr != nil {
			return err.Error() + "." + advice, nil
		}
		own := *r
		own.TaskID, own.Paths = "", []string{p}
		for _, h := range page.Reservations {
			if !s.owns(&h) && h.EndsAt != nil {
				return fmt.Sprintf("%s is reserved by %s%s, until %s at the latest.", p, h.AgentID, display.Reason(redactedExcerpt(h.Reason, MaxExcerpt)), h.EndsAt.Local().Format("15:04")) + advice, nil
			}
			if h.TaskID != r.TaskID {
				own.TaskID = h.TaskID
			}
		}
		if own.TaskID == "" {
			rest.Paths = append(rest.Paths, p)
		} else if _, err := s.cl.Reserve(ctx, own, 0); err != nil { // the reservation belongs to a task handed off to this session
			return err.Error() + "." + advice, nil
		}
	}
	switch len(rest.Paths) {
	case 0:
		return "", nil
	case len(r.Paths):
		return err.Error() + "." + advice, nil
	}
	return s.reserve(ctx, &rest)
}
