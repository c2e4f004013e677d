package keyed

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// KeyValues returns the values that the runs of a key have published.
func (s *Service) KeyValues(ctx context.Context, in KeyValuesInput) (out api.PublishedValues, err error) {
	end := time.Now().Add(in.Wait)
	err = s.atOwner(ctx, in.KeyRef, func(q query) (err error) {
		out, err = s.values(ctx, q, in.ValuesQuery, end)
		return err
	})
	return out, err
}

// TaskValues returns the values that a task has published.
func (s *Service) TaskValues(ctx context.Context, in TaskValuesInput) (api.PublishedValues, error) {
	id, err := s.router.TaskID(in.ID)
	if err == nil {
		err = s.router.RequireFormat(ctx, ledger.Format5, "a published value")
	}
	if err != nil {
		return api.PublishedValues{}, err
	}
	return s.values(ctx, query{Shard: id.Shard(), Task: id}, in.ValuesQuery, time.Now().Add(in.Wait))
}

func (s *Service) values(ctx context.Context, q query, in ValuesQuery, end time.Time) (api.PublishedValues, error) {
	q.Part = partValues
	if in.After != nil {
		q.After = *in.After
	}
	q.WithClasses = s.tasks.TracksReader(ctx)
	found, err := s.await(ctx, q, end)
	if err == nil {
		err = s.tasks.NoteRead(ctx, found.Sensitive)
	}
	out := api.PublishedValues{Values: map[string]json.RawMessage{}, Version: found.Version, Finished: found.Finished}
	if err != nil || len(found.Values) == 0 {
		return out, err
	}
	if err := json.Unmarshal(found.Values, &out.Values); err != nil {
		return out, problem.Internal(err)
	}
	maps.DeleteFunc(out.Values, func(name string, _ json.RawMessage) bool { return in.Name != "" && name != in.Name })
	return out, nil
}
