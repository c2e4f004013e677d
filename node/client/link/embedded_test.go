//go:build e2e

package link_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// An embedded site that is offline accepts an upload, and a link that starts later sends it. The hub's effect runs without
// a second approval.
func TestRunWithNoListen(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	hub, address, closeHub := open(ctx, node.Config{BootstrapExpect: 1, Shards: 1, APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0"})
	defer closeHub()
	edge := node.Edge()
	edge.NoListen = true
	site, _, closeSite := open(ctx, edge)
	defer closeSite()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	added := must(hub.AddSite(ctx, api.NewSite{Name: "shop", Pools: []string{"hq"}, AutoApprove: []string{"dose:*"}}))
	upload := must(site.Submit(ctx, api.TaskSpec{Action: "store", Target: "sale", Input: []byte(`5512`)}))
	effect := must(hub.Submit(ctx, api.TaskSpec{Action: "dose", Target: "pump", FleetID: "shop", Guarantee: "exactly_once",
		Verify: []byte(`{"action":"dose.verify","target":"pump"}`), Input: []byte(`81`)}))

	echo := func(_ context.Context, task *client.Task) (any, error) { return task.Input, nil }
	running.Go(func() {
		_ = site.Work(ctx, api.Manifest{AgentID: "pump", Capabilities: []api.Capability{{Action: "dose", Target: "pump"}}}, echo)
	})
	running.Go(func() {
		_ = hub.Work(ctx, api.Manifest{AgentID: "accounts", FleetID: "hq", Dedicated: true, Capabilities: []api.Capability{{Action: "store", Target: "sale"}}}, echo)
	})
	running.Go(func() {
		file := link.File{Site: added.Name, Token: added.Token, Addresses: []string{"http://" + address}}
		if err := link.Run(ctx, link.Config{Site: site, File: file, Take: []string{"dose:*"}, Send: []string{"store:*"}, Logger: quiet}); err != nil {
			t.Errorf("Run: %v; want nil after its context has ended", err)
		}
	})

	if task, err := site.Wait(ctx, upload.TaskID); err != nil || string(task.Result) != "5512" {
		t.Errorf("the upload is %s with the result %s, %v; want 5512", task.State, task.Result, err)
	}
	if task, err := hub.Wait(ctx, effect.TaskID); err != nil || string(task.Result) != "81" {
		t.Errorf("the effect is %s with the result %s, %v; want 81", task.State, task.Result, err)
	}
}
