package web

import (
	"bytes"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func (s *server) declare(w http.ResponseWriter, r *http.Request) error {
	b, err := body(r)
	if err != nil {
		return err
	}
	if b = bytes.TrimSpace(b); len(b) > 0 && b[0] == '[' {
		var list []api.ActionRequest
		if err := decode(b, &list); err != nil {
			return err
		}
		if len(list) > api.MaxBatch {
			return problem.BatchTooLarge.Errorf("the request has %d actions; the limit is %d", len(list), api.MaxBatch)
		}
		key, err := headerKey(r)
		if err != nil {
			return err
		}
		for i := range list {
			applyBatchKey(key, i, &list[i].TaskSpec)
		}
		v, err := tasks.DeclareOp.Call(r.Context(), s.table, tasks.Batch[api.ActionRequest]{Items: list, By: actor(r)})
		return answer(s, w, tasks.ActionsAnswer{Actions: v}, err)
	}
	if limit := s.oneLimit(); int64(len(b)) > limit {
		return problem.BodyTooLarge("the body", limit)
	}
	in := make([]api.ActionRequest, 1)
	if err := decode(b, &in[0]); err != nil {
		return err
	}
	if err := applyHeaderKey(r, &in[0].TaskSpec); err != nil {
		return err
	}
	out, err := tasks.DeclareOp.Call(r.Context(), s.table, tasks.Batch[api.ActionRequest]{Items: in, By: actor(r)})
	if err != nil {
		return err
	}
	v := out[0]
	if v.Error != nil {
		return v.Error
	}
	status := http.StatusOK
	switch {
	case v.Decision == api.DecisionWait:
		status = http.StatusAccepted
	case v.Decision == api.DecisionGo && !v.Replayed:
		status = http.StatusCreated
	}
	if v.Replayed {
		w.Header().Set("Idempotent-Replayed", "true")
	}
	w.Header().Set("Location", "/v1/tasks/"+v.TaskID)
	s.write(w, status, v)
	return nil
}
