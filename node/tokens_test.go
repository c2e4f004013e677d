package node

import (
	"context"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/ops"
)

// guarded is a cluster with a cluster key, whose callers need tokens.
type guarded struct {
	*testCluster
	admin *client.Client // uses the first node's admin socket
}

func startGuarded(t *testing.T, count int) *guarded {
	t.Helper()
	key := NewClusterKey()
	c := startCluster(t, count, func(cfg *Config) {
		cfg.ClusterKey = key
		if count == 1 {
			single(cfg)
		}
	})
	c.allKnown()
	g := &guarded{testCluster: c}
	g.admin = g.socket(0)
	return g
}

// socket returns a client of node i's admin socket.
func (c *guarded) socket(i int) *client.Client {
	c.t.Helper()
	cl, err := client.New(client.Config{URLs: []string{"unix:" + filepath.Join(c.nodes[i].cfg.DataDir, socketFile)}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// as creates a token and returns a client of node i that uses it.
func (c *guarded) as(i int, want api.NewToken) (*client.Client, api.Token) {
	c.t.Helper()
	x, err := c.admin.CreateToken(c.t.Context(), want)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.with(i, x.Token), x
}

func (c *guarded) with(i int, token string) *client.Client {
	c.t.Helper()
	conf, err := authority.Pin(c.nodes[i].cfg.ring.Authority())
	if err != nil {
		c.t.Fatal(err)
	}
	cl, err := client.New(client.Config{URLs: []string{"https://" + c.nodes[i].APIAddr()}, TLS: conf, Token: token, Patience: 5 * time.Second})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

func refusedAs(err error) string {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Code
	}
	if err == nil {
		return "done"
	}
	return err.Error()
}

// The ledger records the token's name, whatever a request claims. A submitter cannot approve their
// own task with another token.
func TestTokenNamesTheCaller(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 3)
	ctx := t.Context()
	ann, _ := c.as(1, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
	annToo, _ := c.as(2, api.NewToken{Name: "ann", Roles: []string{api.RoleApprover}})
	bob, _ := c.as(2, api.NewToken{Name: "bob", Roles: []string{api.RoleApprover}})
	v, err := ann.Submit(ctx, api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "exactly_once", Verify: []byte(`{"action":"check","target":"web"}`)})
	if err != nil {
		t.Fatal(err)
	}
	for what, x := range map[string]struct {
		by   *client.Client
		want string
	}{"without the role": {ann, "role_missing"}, "by another token of hers": {annToo, "self_approval"}} {
		if _, err := x.by.Approve(ctx, v.TaskID, api.Judgement{By: "carl"}); refusedAs(err) != x.want {
			t.Errorf("approved %s: %v, want %s", what, err, x.want)
		}
	}
	task, err := bob.Approve(ctx, v.TaskID, api.Judgement{By: "carl"})
	if err != nil || task.SubmittedBy != "ann" || len(task.ApprovedBy) != 1 || task.ApprovedBy[0].By != "bob" {
		t.Errorf("%+v, %v", task, err)
	}
}

// Revoking a token closes its sessions on every node.
func TestRevokedTokenEndsAtOnce(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 3)
	ctx := t.Context()
	worker, token := c.as(1, api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"builder-*"}})
	if _, err := worker.Register(ctx, manifest("tester-1", 1, "do:it")); refusedAs(err) != "agent_not_yours" {
		t.Errorf("another agent: %v", err)
	}
	ended := make(chan error, 1)
	go func() {
		ended <- worker.WorkWith(ctx, client.WorkConfig{Manifest: manifest("builder-1", 1, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
	}()
	v, err := c.admin.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"})
	if err != nil {
		t.Fatal(err)
	}
	if task, err := c.admin.Wait(ctx, v.TaskID); err != nil || task.State != "completed" {
		t.Fatal(task.State, err)
	}
	list, err := c.admin.Tokens(ctx)
	if err != nil || len(list.Tokens) != 1 || list.Tokens[0].LastUsed == nil || list.Tokens[0].Token != "" {
		t.Errorf("%+v, %v", list, err)
	}
	if err := c.admin.RevokeToken(ctx, token.ID); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		if refusedAs(err) != "token_refused" {
			t.Error(err)
		}
	case <-time.After(3 * time.Minute):
		t.Error("the agent works on")
	}
	if err := c.admin.RevokeToken(ctx, token.ID); refusedAs(err) != "token_not_found" {
		t.Error(err)
	}
}

// A fleet's token cannot access other fleets.
func TestTokenOfOneFleet(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	ctx := t.Context()
	prod, _ := c.as(0, api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter, api.RoleAuditor}, FleetID: "prod"})
	mine, err := prod.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", SessionID: "s"})
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := c.admin.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", FleetID: "lab", SessionID: "s"})
	if err != nil {
		t.Fatal(err)
	}
	if task, err := prod.Task(ctx, mine.TaskID, 0); err != nil || task.FleetID != "prod" {
		t.Errorf("%+v, %v", task, err)
	}
	page, err := prod.Tasks(ctx, api.TaskFilter{})
	if err != nil || len(page.Tasks) != 1 {
		t.Errorf("%d tasks, %v", len(page.Tasks), err)
	}
	if _, err := c.admin.Register(ctx, api.Manifest{AgentID: "beats", Capabilities: []api.Capability{{Action: "a", Target: "b"}}}); err != nil {
		t.Fatal(err)
	}
	if ack, err := c.admin.Heartbeats(ctx, []api.AgentHeartbeat{{AgentID: "beats", Load: 0.5}, {AgentID: "nobody"}}); err != nil || len(ack.Refused) != 1 || ack.Refused[0].AgentID != "nobody" || ack.IntervalSeconds == 0 {
		t.Errorf("heartbeats of two: %+v, %v", ack, err)
	}
	if _, err := c.admin.SetReservationRule(ctx, api.ReservationRule{FleetID: "*", Across: true}); err != nil {
		t.Fatal(err)
	}
	var held [2]api.Reservation
	for i, fleet := range []string{"lab", "prod"} { // the fleets conflict in a shared repository
		if held[i], err = c.admin.Reserve(ctx, api.NewReservation{AgentID: "a" + fleet, FleetID: fleet, Repository: "shop", Paths: []string{"a.go"}, Reason: "of " + fleet}, 0); err != nil {
			t.Fatal(err)
		}
	}
	if x := held[1]; x.State != api.ReservationWaiting || x.WaitsFor[0].AgentID != "alab" || !x.WaitsFor[0].OtherFleet {
		t.Errorf("the administrator is told %+v", x)
	}
	if x, err := prod.Reservation(ctx, held[1].ReservationID, 0); err != nil || len(x.WaitsFor) != 1 || x.WaitsFor[0].Reason != "" || x.WaitsFor[0].AgentID == "alab" || x.WaitsFor[0].EndsAt == nil {
		t.Errorf("a fleet is told of another %+v, %v", x.WaitsFor, err)
	}
	for what, x := range map[string]struct {
		do   func() error
		want string
	}{
		"read":        {func() error { _, err := prod.Task(ctx, theirs.TaskID, 0); return err }, "task_not_found"},
		"why":         {func() error { _, err := prod.Why(ctx, theirs.TaskID); return err }, "task_not_found"},
		"cancel":      {func() error { _, err := prod.Cancel(ctx, theirs.TaskID, ""); return err }, "task_not_found"},
		"list others": {func() error { _, err := prod.Tasks(ctx, api.TaskFilter{FleetID: "lab"}); return err }, "fleet_not_yours"},
		"submit": {func() error {
			_, err := prod.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", FleetID: "lab"})
			return err
		}, "fleet_not_yours"},
		"a mixed session": {func() error { _, err := prod.CancelSession(ctx, "s", api.SessionCancel{}); return err }, "fleet_not_yours"},
		"the cluster":     {func() error { _, err := prod.Cluster(ctx); return err }, "fleet_not_yours"},
		"records":         {func() error { _, err := prod.Audit(ctx, api.AuditFilter{FleetID: "lab", Shard: -1}); return err }, "fleet_not_yours"},
	} {
		if err := x.do(); refusedAs(err) != x.want {
			t.Errorf("%s: %v, want %s", what, err, x.want)
		}
	}
}

var inPath = regexp.MustCompile(`\{[a-z]+\}`)

// Every operation rejects requests without a token, and admits exactly the roles that it permits.
func TestEveryOperationChecksItsToken(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	conf, err := authority.Pin(c.nodes[0].cfg.ring.Authority())
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer web.CloseIdleConnections()
	ask := func(o *ops.Operation, token string) (status int, body string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, o.Method, "https://"+c.nodes[0].APIAddr()+inPath.ReplaceAllString(o.Path, "none"), strings.NewReader("?"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Header.Set(api.NodesHeader, "?"); token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := web.Do(r)
		if err != nil {
			t.Fatal(o.Name, err)
		}
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusUnauthorized && resp.Header.Get(api.NodesHeader) != "" {
			t.Errorf("%s tells strangers of nodes", o.Name)
		}
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 1000)) // limited, because a stream may not end
		return resp.StatusCode, string(b)
	}
	tokens := map[string]string{}
	for _, role := range ops.Roles() {
		x, err := c.admin.CreateToken(t.Context(), api.NewToken{Name: role, Roles: []string{role}})
		if err != nil {
			t.Fatal(err)
		}
		tokens[role] = x.Token
	}
	table := ops.Table(c.nodes[0])
	table = append(table, ops.Operation{Name: "read_metrics", Method: "GET", Path: "/metrics", Scope: ops.Look})
	for i := range table {
		o := &table[i]
		if o.Name == "events" {
			o.Path += "?from=none" // an invalid position ends the stream
		}
		if status, body := ask(o, ""); status != http.StatusUnauthorized {
			t.Errorf("%s without a token: %d %s", o.Name, status, body)
		}
		for role, token := range tokens {
			may := ops.Authorize(&api.Caller{Roles: []string{role}}, o) == nil
			if may && slices.Contains([]string{"audit_checkpoint", "verify_ledger", "archive_records"}, o.Name) {
				continue // slow, and covered by other tests
			}
			if status, body := ask(o, token); (status != http.StatusForbidden) != may {
				t.Errorf("%s by %s: %d %s", o.Name, role, status, body)
			}
		}
	}
	for _, path := range []string{"/healthz", "/readyz", "/openapi.json", "/llms.txt"} {
		if status, body := ask(&ops.Operation{Method: "GET", Path: path}, ""); status != http.StatusOK {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

// Wrong tokens from one address are rate limited, but a valid token still works.
func TestWrongTokens(t *testing.T) {
	t.Parallel()
	c := startGuarded(t, 1)
	good, made := c.as(0, api.NewToken{Name: "ann", Roles: []string{api.RoleViewer}, TTLSeconds: 3600})
	seen := map[string]int{}
	for range 100 {
		_, err := c.with(0, made.Token[:20]).Cluster(t.Context())
		seen[refusedAs(err)]++
		if seen["too_many_wrong_tokens"] > 0 {
			break
		}
	}
	if seen["token_refused"] == 0 {
		t.Errorf("%v", seen)
	}
	if _, err := good.Cluster(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := c.with(0, " "+made.Token[:30]+"\n  "+made.Token[30:]+"\r\n").Cluster(t.Context()); err != nil {
		t.Errorf("as it comes out of a clipboard: %v", err)
	}
}
