package node

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// On any node, an equivalent request with the same idempotency key returns the same task.
func TestResubmissionComparesRequests(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { cfg.Shards = 1 })
	in := func(d time.Duration) *time.Time { at := time.Now().Add(d); return &at }
	for _, x := range []struct {
		name, differs string
		first, again  api.TaskSpec
	}{
		{"another order", "", api.TaskSpec{Input: []byte(`{"a":1,"b":{"c":2,"d":3}}`)}, api.TaskSpec{Input: []byte(`{"b":{"d":3,"c":2.0},"a":1}`)}},
		{"another value", "input", api.TaskSpec{Input: []byte(`{"a":1}`)}, api.TaskSpec{Input: []byte(`{"a":2}`)}},
		{"the same delay", "", api.TaskSpec{NotBefore: in(10 * time.Minute)}, api.TaskSpec{NotBefore: in(10*time.Minute + 5*time.Second)}},
		{"another delay", "not_before", api.TaskSpec{NotBefore: in(10 * time.Minute)}, api.TaskSpec{NotBefore: in(20 * time.Minute)}},
		{"no delay", "not_before", api.TaskSpec{NotBefore: in(10 * time.Second)}, api.TaskSpec{}},
		{"the same deadline", "", api.TaskSpec{Deadline: in(time.Hour)}, api.TaskSpec{Deadline: in(time.Hour + 5*time.Second)}},
		{"another deadline", "deadline", api.TaskSpec{Deadline: in(time.Hour)}, api.TaskSpec{Deadline: in(2 * time.Hour)}},
		{"a compensation in another order", "", api.TaskSpec{Rollback: []byte(`{"action":"undo","target":"x"}`)}, api.TaskSpec{Rollback: []byte(`{"target":"x","action":"undo"}`)}},
		{"another compensation", "rollback", api.TaskSpec{Rollback: []byte(`{"action":"undo"}`)}, api.TaskSpec{Rollback: []byte(`{"action":"redo"}`)}},
		{"other words", "description", api.TaskSpec{Description: "to staging"}, api.TaskSpec{Description: "to production"}},
	} {
		for i, s := range []*api.TaskSpec{&x.first, &x.again} {
			s.Action, s.Target, s.IdempotencyKey = "vet", "go", x.name
			v, err := c.nodes[i].Submit(t.Context(), []api.TaskSpec{*s, {Action: "vet", Target: "go"}}, "ann")
			switch {
			case err != nil || v[1].Error != nil:
				t.Fatal(err, v)
			case i == 0 && v[0].Error != nil, i == 1 && x.differs == "" && (v[0].Error != nil || !v[0].Replayed):
				t.Errorf("%s: %+v, %v", x.name, v[0], v[0].Error)
			case i == 1 && x.differs != "" && (v[0].Error == nil || v[0].Error.Code != "idempotency_key_reused" || !strings.Contains(v[0].Error.Detail, x.differs+" differs")):
				t.Errorf("%s: %+v, %v; want that %s differs", x.name, v[0], v[0].Error, x.differs)
			}
		}
	}
}

// An idempotency key returns its task even after the request's deadline has passed.
func TestResubmissionAfterDeadline(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	s := api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: "k"}
	id, deadline := c.expiring(c.nodes[0], s, time.Second)
	s.Deadline = &deadline
	c.inState(id, "timed_out")
	if again := c.submit(c.nodes[0], s); again != id {
		t.Errorf("%s, and then %s", id, again)
	}
	s.IdempotencyKey = "another"
	if v, err := c.nodes[0].Submit(t.Context(), []api.TaskSpec{s}, ""); err != nil || v[0].Error == nil || !strings.Contains(v[0].Error.Detail, "has passed") {
		t.Errorf("a new task: %+v, %v", v, err)
	}
}

// performing returns an action that declares the command it runs.
func performing(t *testing.T, key string, command ...string) api.ActionRequest {
	a := action("me", key)
	if len(command) > 0 {
		b, err := (api.Performance{Command: command}).In(nil)
		if err != nil {
			t.Fatal(err)
		}
		a.Context = b
	}
	return a
}

// An approval covers one specific command.
func TestApprovalCoversOneCommand(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n := c.nodes[0]
	approve := func(id, by, digest string) {
		t.Helper()
		if _, err := n.Approve(t.Context(), id, api.Judgement{By: by, Digest: digest}); err != nil {
			t.Fatal(err)
		}
	}
	fifty, other := performing(t, "d", "./deploy.sh", "50"), performing(t, "d", "./deploy.sh", "99")
	v := c.want(c.declare(n, fifty), api.DecisionWait)
	approve(v.TaskID, "ann", v.RequestDigest)
	for _, again := range []api.ActionRequest{other, performing(t, "d")} {
		if v := c.want(c.declare(n, again), api.DecisionRefused); v.Error.Code != "idempotency_key_reused" || !strings.Contains(v.Error.Detail, "the command differs") {
			t.Errorf("another command under the key: %v", v.Error)
		}
	}
	c.want(c.declare(n, fifty), api.DecisionGo)

	// Older wrappers declare no command. An action approved that way needs another approval once it
	// declares one.
	old := c.want(c.declare(n, performing(t, "e")), api.DecisionWait)
	approve(old.TaskID, "ann", old.RequestDigest)
	said := performing(t, "e", "./deploy.sh", "50")
	v = c.want(c.declare(n, said), api.DecisionWait)
	if v.TaskID != old.TaskID || v.RequestDigest == old.RequestDigest {
		t.Errorf("%+v, was %+v", v, old)
	}
	if _, err := n.Approve(t.Context(), v.TaskID, api.Judgement{By: "ann", Digest: old.RequestDigest}); problem.From(err).Code != "digest_mismatch" {
		t.Errorf("consent to what was looked at before: %v", err)
	}
	approve(v.TaskID, "ann", v.RequestDigest)
	v = c.want(c.declare(n, said), api.DecisionGo)
	c.settle(n, "me", api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, "complete")
	for _, again := range []api.ActionRequest{said, performing(t, "e")} { // a finished action is replayed even without its command
		if v := c.want(c.declare(n, again), api.DecisionDone); string(v.Result) != `"r"` {
			t.Errorf("%+v", v)
		}
	}
	c.want(c.declare(n, performing(t, "e", "./deploy.sh", "99")), api.DecisionRefused)
}
