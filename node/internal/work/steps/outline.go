package steps

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// maxOutlineValue is the size of the largest value in an outline. Any description of a file fits.
const maxOutlineValue = 2 << 10

// Outline returns all steps of a task, without their large values.
func (s *Service) Outline(ctx context.Context, id string) (all []api.Step, err error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return nil, err
	}
	place := map[string]int{}
	for q := (readRequest{ID: tid, SmallValues: true}); ; {
		r, err := s.read(ctx, q)
		if err != nil {
			return nil, err
		}
		all = slices.Grow(all, len(r.Steps))
		for _, step := range r.Steps {
			if i, ok := place[step.Name]; ok { // it finished after an earlier page was read
				all[i] = step
			} else {
				place[step.Name], all = len(all), append(all, step)
			}
		}
		if !r.More {
			return all, nil
		}
		q.After, q.MinSeq = uint32(r.Next), r.Seq
	}
}
