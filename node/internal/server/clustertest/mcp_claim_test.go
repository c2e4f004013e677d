//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A handoff context that fits the shared limit fits the ledger's.
const _ = uint(ledger.MaxPackBytes - workspace.MaxPackBytes)

var (
	shop      = workspace.Workspace{Repository: "git.example/acme/shop", Tree: "one:/shop"}
	shopTwo   = workspace.Workspace{Repository: shop.Repository, Tree: "one:/shop-2"}
	otherShop = workspace.Workspace{Repository: "git.example/other/shop", Tree: "one:/other/shop"}
)

// startSession registers an agent as a coding agent's hook does.
func startSession(t *testing.T, cl *client.Client, id string, w workspace.Workspace) {
	t.Helper()
	if _, err := cl.Register(t.Context(), api.Manifest{AgentID: id, Handoffs: true, Metadata: w.JSON(), Capabilities: []api.Capability{{Action: workspace.Action, Target: "*"}}}); err != nil {
		t.Fatal(err)
	}
}

func leftover(c *nodetest.Cluster, name string, w workspace.Workspace) string {
	return c.Submit(api.TaskSpec{Action: workspace.Action, Target: "shop/" + name, Description: "work of " + name, Input: w.JSON()})
}

// An offer arrives through any node with only the argument me, ahead of queued work, and never leaves its
// repository unless the sender names the receiver.
func TestClaimPrefersOffersAndStaysInItsRepository(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		cl, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		foreign := leftover(c, "foreign", otherShop)
		startSession(t, cl, "a-stranger", workspace.Workspace{Repository: "git.example/acme/blog"})
		startSession(t, cl, "s0", shop)
		m := connectMCP(c, 0, bots.Token)
		if x := m.call("claim_task", `{"me":"s0"}`); x["lease"] != nil {
			t.Fatalf("got another repository's work: %v", x)
		}
		if x := m.call("claim_task", `{"me":"s0","can":["continue:*"]}`); x["lease"] != nil {
			t.Fatalf("got another repository's work: %v", x)
		}
		if x := m.call("claim_task", `{"me":"s0","task_id":"`+foreign+`"}`); x["code"] != "bad_parameter" {
			t.Fatalf("got another repository's work: %v", x)
		}
		id := leftover(c, "mine", shop)
		got := m.call("claim_task", `{"me":"s0"}`)
		if got["task_id"] != id || got["description"] != "work of mine" {
			t.Fatalf("%v", got)
		}
		leftover(c, "newer", shop)
		saved := api.Pack{Description: "the request", Workspace: shop.Tree, Memory: &api.PackMemory{}, Snapshot: workspace.State{Files: []string{"a"}, Diff: "+the diff"}.JSON()}
		m.call("report_progress", `{"lease":"`+stringOf(got["lease"])+`","checkpoint":`+jsonText(t, saved)+`}`)
		for i := 1; i <= 6; i++ {
			from, to := fmt.Sprint("s", i-1), fmt.Sprint("s", i)
			startSession(t, cl, to, shop)
			m.call("reserve_files", `{"me":"`+from+`","paths":["src/"]}`)
			named := `"to":"` + to + `",`
			if i == 1 {
				named = ""
			}
			if x := m.call("hand_off", `{"me":"`+from+`",`+named+`"summary":"turn of `+from+`"}`); x["state"] != api.HandoffOffered {
				t.Fatalf("%v", x)
			}
			m = connectMCP(c, i%3, bots.Token)
			got = m.call("claim_task", `{"me":"`+to+`"}`)
			said := jsonText(t, got)
			if got["task_id"] != id || !strings.Contains(said, "turn of "+from) || strings.Count(said, "the request") != 1 || strings.Count(said, "+the diff") != 1 {
				t.Fatalf("handoff %d: %s", i, said)
			}
			if x := m.call("reserve_files", `{"me":"`+to+`","paths":["src/a"]}`); x["until"] == nil {
				t.Fatalf("the sender kept its files: %v", x)
			}
		}
	})
}

func TestClaimByID(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		var ids []string
		for range 9 {
			ids = append(ids, c.Submit(api.TaskSpec{Action: "fix", Target: "shop"}))
		}
		for i := len(ids) - 1; i >= 0; i-- {
			m := connectMCP(c, i%3, "")
			x := m.call("claim_task", fmt.Sprintf(`{"me":"a%d","task_id":%q}`, i, ids[i]))
			if x["task_id"] != ids[i] || x["lease"] == nil || x["attempt"] != 1.0 {
				t.Fatalf("task %d: %v", i, x)
			}
			if x := m.call("claim_task", fmt.Sprintf(`{"me":"late","task_id":%q}`, ids[i])); x["lease"] != nil {
				t.Fatalf("a held task was given out again: %v", x)
			}
		}
	})
}

func TestReserveFilesUsesTheCallersTree(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		cl, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		m := connectMCP(c, 0, bots.Token)
		for _, x := range []struct {
			me      string
			at      workspace.Workspace
			granted bool
		}{{"a", shop, true}, {"b", shopTwo, true}, {"c", shop, false}, {"d", otherShop, false}} {
			startSession(t, cl, x.me, x.at)
			if r := m.call("reserve_files", `{"me":"`+x.me+`","repo":"git@git.example:acme/shop.git","paths":["cart.go"]}`); (r["until"] != nil) != x.granted {
				t.Errorf("%s: %v", x.me, r)
			}
		}
	})
}

func TestHandoffMovesReservationsToTheReceiversTree(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		cl, bots := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		m := connectMCP(c, 0, bots.Token)
		for id, at := range map[string]workspace.Workspace{"sender": shop, "stays": shop, "receiver": shopTwo, "beside": shopTwo} {
			startSession(t, cl, id, at)
		}
		id := leftover(c, "sender", shop)
		m.call("claim_task", `{"me":"sender"}`)
		held, err := cl.ReserveMany(t.Context(), []api.NewReservation{{AgentID: "sender", Repository: shop.Repository, Tree: shop.Tree, Paths: []string{"a.go"}, TaskID: id}}, 0)
		if err != nil || held[0].Error != nil {
			t.Fatal(held, err)
		}
		m.call("hand_off", `{"me":"sender","to":"receiver","summary":"go on"}`)
		if x := m.call("claim_task", `{"me":"receiver"}`); x["task_id"] != id {
			t.Fatal(x)
		}
		if x := m.call("reserve_files", `{"me":"stays","paths":["/shop/a.go"]}`); x["until"] == nil {
			t.Errorf("the sender's tree is not free: %v", x)
		}
		if x := m.call("reserve_files", `{"me":"beside","paths":["a.go"]}`); x["held"] == nil {
			t.Errorf("the receiver's tree is not protected: %v", x)
		}
		if x := m.call("release_files", `{"me":"stays","paths":["/shop/a.go"]}`); x["released"] != 1.0 {
			t.Errorf("release by absolute path: %v", x)
		}
	})
}
