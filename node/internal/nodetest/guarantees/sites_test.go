package guarantees_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// startSite starts a one-node site whose link sends store:* to the hub's pool hq. It also returns the link's host.
func startSite(hub *nodetest.Cluster) (site *nodetest.Cluster, uplink *nodetest.Host) {
	t := hub.T()
	added, err := hub.Admin.AddSite(t.Context(), api.NewSite{Name: "shop", Pools: []string{"hq"}})
	if err != nil {
		t.Fatal(err)
	}
	status, err := hub.Admin.Cluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	site = nodetest.Start(t, nodetest.Options{Nodes: 1})
	uplink = hub.NewHost()
	cfg := link.Config{
		Site:   site.Client(client.Config{}),
		File:   link.File{Site: "shop", Addresses: hub.URLs(), Authority: status.Authority, Token: added.Token},
		Send:   []string{"store:*"},
		Dial:   uplink.Dial,
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) }) // ends with the test
	return site, uplink
}

func TestSiteWorksOfflineAndUploadsLater(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, hub *nodetest.Cluster) {
		archive := nodetest.Manifest("archive", 1, "store:*")
		archive.FleetID = "hq"
		archive.Dedicated = true
		if _, err := hub.Admin.Register(t.Context(), archive); err != nil {
			t.Fatal(err)
		}
		site, uplink := startSite(hub)
		uplink.Unplug()

		upload := site.Submit(api.TaskSpec{Action: "store", Target: "receipt", Input: []byte(`{"total":7}`)})
		local := site.Submit(buildTask)
		site.Register("builder", "build:go")
		site.Nodes[0].MustComplete("builder", site.Lease("builder"), `"built"`)
		site.AwaitState(local, "completed")
		site.Advance(5 * time.Minute)

		uplink.Plug()
		l := hub.Lease("archive")
		if string(l.Input) != `{"total":7}` {
			t.Fatalf("the hub got the input %s, want the upload's", l.Input)
		}
		hub.Settle("archive", l, api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`"stored"`)})
		if got := site.AwaitState(upload, "completed").Result; string(got) != `"stored"` {
			t.Errorf("the site got the result %s, want the hub's", got)
		}
	})
}
