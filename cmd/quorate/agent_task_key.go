package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const taskKeyTimeout = 5 * time.Second // for the requests that create or revoke the token

// taskKeys keeps an administrator's token out of the environment of commands, which may print it. Once the cluster has a
// credential, their task keys contain a token that can act only as their agent.
type taskKeys struct {
	flags    apiFlags
	own      *client.Client
	manifest *api.Manifest
	con      console

	mu      sync.Mutex
	source  *client.Client // has the token for the keys; nil until one is needed
	tokenID string         // of the token that was created, if any
}

// env returns the variable that replaces the default task key, if any.
func (k *taskKeys) env(ctx context.Context, l api.Lease) []string {
	if k.flags.Token == os.Getenv("QUORATE_TOKEN") && !k.flags.bySocket() { // the command inherits the token anyway
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.source == nil {
		if err := k.chooseToken(ctx); err != nil {
			say(k.con.err, "warning: QUORATE_TASK_KEY is empty for task %s: %v\n", l.TaskID, err)
		}
	}
	if k.source == nil {
		return []string{"QUORATE_TASK_KEY="}
	}
	return []string{"QUORATE_TASK_KEY=" + k.source.TaskKey(l)}
}

// chooseToken sets the source, unless the cluster has no credential. Call with the lock held.
func (k *taskKeys) chooseToken(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), taskKeyTimeout)
	defer cancel()
	var token api.Token
	list, err := k.own.Credentials(ctx)
	if err == nil && len(list.Credentials) > 0 {
		m := k.manifest
		token, err = k.own.CreateToken(ctx, api.NewToken{Name: m.AgentID, Roles: []string{api.RoleAgent}, FleetID: m.FleetID, Agents: []string{m.AgentID}})
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "role_missing" { // it is no administrator's
		k.source = k.own
		return nil
	}
	if err != nil || token.ID == "" {
		return err
	}
	restricted := k.flags
	restricted.Token = token.Token
	k.tokenID = token.ID
	k.source, err = restricted.client()
	return err
}

// close revokes the token that was created. Call it after the last command has ended.
func (k *taskKeys) close(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tokenID == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), taskKeyTimeout)
	defer cancel()
	if err := k.own.RevokeToken(ctx, k.tokenID); err != nil {
		say(k.con.err, "warning: the token in the task keys is still valid; run `quorate token revoke %s`: %v\n", k.tokenID, err)
	}
}
