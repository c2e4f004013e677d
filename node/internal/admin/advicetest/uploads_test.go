//go:build e2e

package advicetest_test

import (
	"context"
	"log/slog"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func init() {
	taskCases = append(taskCases, adviceCase{"failed upload", secure, failedUpload})
}

func failedUpload(o *operator) {
	added := must(o.Admin.AddSite(o.ctx, api.NewSite{Name: "shop-7", Pools: []string{"hq"}}))(o.t)
	status := must(o.Admin.Cluster(o.ctx))(o.t)
	site := nodetest.Start(o.t, single)
	config := link.Config{
		Site:   site.Client(client.Config{}),
		File:   link.File{Site: added.Name, Addresses: o.URLs(), Authority: status.Authority, Token: added.Token},
		Send:   []string{"run:job"},
		Dial:   o.NewHost().Dial,
		Logger: slog.New(slog.NewTextHandler(o.t.Output(), nil)),
	}
	site.Go(func(ctx context.Context) { _ = link.Run(ctx, config) }) // a failure shows as a missing upload
	clerk := nodetest.Manifest("clerk", 0, "run:job")
	clerk.FleetID = "hq"
	clerk.Dedicated = true
	o.ok(o.Admin.Register(o.ctx, clerk))

	original := site.Submit(job)
	upload := attempt{o.Lease("clerk"), o, "clerk"}.fail()
	site.AwaitState(original, "failed")
	o.why(upload).shows(original)
	o.follow("task retry")
	attempt{o.Lease("clerk"), o, "clerk"}.complete("1")
	site.AwaitState(original, "completed")
}
