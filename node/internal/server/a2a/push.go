package a2a

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/egress/webhook"
	"github.com/quorate/quorate/node/internal/problem"
)

// pushConfig is an A2A push notification subscription for one task.
type pushConfig struct {
	Tenant         string `json:"tenant,omitempty"`
	ID             string `json:"id,omitempty"`
	TaskID         string `json:"taskId,omitempty"`
	URL            string `json:"url"`
	Token          string `json:"token,omitempty"`
	Authentication *auth  `json:"authentication,omitempty"`
}

type auth struct {
	Scheme      string `json:"scheme"`
	Credentials string `json:"credentials,omitempty"`
}

func configOf(p *api.Push) *pushConfig {
	c := &pushConfig{ID: p.ID, TaskID: p.TaskID, URL: p.URL, Token: p.Token}
	if p.Scheme != "" {
		c.Authentication = &auth{Scheme: p.Scheme} // never return the credentials
	}
	return c
}

func (s *server) set(ctx context.Context, in *pushConfig) (*pushConfig, error) {
	p := api.Push{ID: in.ID, TaskID: in.TaskID, URL: in.URL, Token: in.Token}
	if in.Authentication != nil {
		p.Scheme, p.Credentials = in.Authentication.Scheme, in.Authentication.Credentials
	}
	p, err := webhook.SetPushOp.Call(ctx, s.table, p)
	return configOf(&p), err
}

func (s *server) setPush(ctx context.Context, c *call, in *pushConfig) error {
	t, err := s.taskOf(ctx, in.Tenant, in.TaskID)
	if err != nil {
		return err
	}
	in.TaskID = t.TaskID
	out, err := s.set(ctx, in)
	if err != nil {
		return err
	}
	return c.respond(out)
}

type pushParams struct {
	Tenant string `json:"tenant"`
	TaskID string `json:"taskId"`
	ID     string `json:"id"`
}

func (s *server) pushes(ctx context.Context, in *pushParams) ([]api.Push, error) {
	t, err := s.taskOf(ctx, in.Tenant, in.TaskID)
	if err != nil {
		return nil, err
	}
	return webhook.ListPushesOp.Call(ctx, s.table, t.TaskID)
}

func (s *server) getPush(ctx context.Context, c *call, in *pushParams) error {
	list, err := s.pushes(ctx, in)
	if err != nil {
		return err
	}
	for i := range list {
		if list[i].ID == in.ID {
			return c.respond(configOf(&list[i]))
		}
	}
	return problem.NoPushConfiguration.TaskErrorf(in.TaskID, "task %s has no push notification configuration %.80q", in.TaskID, in.ID)
}

func (s *server) listPushes(ctx context.Context, c *call, in *pushParams) error {
	list, err := s.pushes(ctx, in)
	if err != nil {
		return err
	}
	out := struct {
		Configs []*pushConfig `json:"configs"`
		Next    string        `json:"nextPageToken"`
	}{Configs: []*pushConfig{}}
	for i := range list {
		out.Configs = append(out.Configs, configOf(&list[i]))
	}
	return c.respond(out)
}

func (s *server) deletePush(ctx context.Context, c *call, in *pushParams) error {
	t, err := s.taskOf(ctx, in.Tenant, in.TaskID)
	if err != nil {
		return err
	}
	if _, err := webhook.RemovePushOp.Call(ctx, s.table, api.Push{TaskID: t.TaskID, ID: in.ID}); err != nil {
		return err
	}
	return c.respond(struct{}{})
}

// Notification returns the push notification body for t. The result mark changes only when the status does,
// and ended is true if the task is in a terminal state.
func Notification(t *api.Task) (mark string, body []byte, ended bool) {
	st := statusOf(t)
	h := sha256.Sum256([]byte(statusMark(&st)))
	body, _ = json.Marshal(a2awire.Update{Task: render(t)}) // cannot fail: plain fields and validated JSON
	return hex.EncodeToString(h[:8]), body, st.Ended()
}
