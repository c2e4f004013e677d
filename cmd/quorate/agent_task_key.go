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

const (
	taskKeyTimeout = 5 * time.Second // for the requests that create or revoke tokens

	// The token expires, because a killed agent cannot revoke it. A command's key lasts at least half of this time.
	taskKeyTTL = 14 * 24 * time.Hour

	// The agent's ID is often the name of a token that a user's script manages.
	taskKeyTokenName = "task-keys"
)

// taskKeys keeps an administrator's token out of the environment of commands, which may print it. Once the cluster has a
// credential, their task API keys contain a token that can act only as their agent.
type taskKeys struct {
	flags    apiFlags
	own      *client.Client
	manifest *api.Manifest
	con      console

	mu      sync.Mutex
	source  *client.Client // has the token for the keys; nil until one is needed
	created []string       // IDs of the last two tokens; earlier ones have expired
	renewAt time.Time
	checked string // the agent's own token when the source was chosen
}

// env returns the variable with a lease's task API key.
func (k *taskKeys) env(ctx context.Context, l api.Lease) []string {
	if k.flags.Token == os.Getenv("QUORATE_TOKEN") && !k.flags.bySocket() { // the command inherits the token anyway
		return []string{"QUORATE_TASK_KEY=" + k.own.TaskKey(l)}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	ownKey := k.own.TaskKey(l)
	if token := k.own.TaskKey(api.Lease{}); token != k.checked { // a reloaded token may have other roles
		k.checked = token
		if k.source == k.own {
			k.source = nil
		}
	}
	if k.source == nil || len(k.created) > 0 && time.Now().After(k.renewAt) {
		if err := k.chooseToken(ctx); err != nil {
			say(k.con.err, "warning: cannot create the token for QUORATE_TASK_KEY of task %s: %v\n", l.TaskID, err)
		}
	}
	switch k.source {
	case nil:
		return []string{"QUORATE_TASK_KEY="}
	case k.own: // its token may have changed again since the check
		return []string{"QUORATE_TASK_KEY=" + ownKey}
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
		token, err = k.own.CreateToken(ctx, api.NewToken{Name: taskKeyTokenName, TTLSeconds: int64(taskKeyTTL.Seconds()),
			Roles: []string{api.RoleAgent}, FleetID: m.FleetID, Agents: []string{m.AgentID}})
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
	k.created = append(k.created[max(len(k.created)-1, 0):], token.ID)
	k.renewAt = time.Now().Add(taskKeyTTL / 2).Round(0) // by the wall clock, which also counts a suspension
	k.source, err = restricted.client()
	return err
}

// close revokes the tokens that were created. Call it after the last command has ended.
func (k *taskKeys) close(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), taskKeyTimeout)
	defer cancel()
	for _, id := range k.created {
		if err := k.own.RevokeToken(ctx, id); err != nil {
			say(k.con.err, "warning: the token in the task API keys is still valid; run `quorate token revoke %s`: %v\n", id, err)
		}
	}
}
