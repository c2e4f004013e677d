//go:build e2e

package advicetest_test

import (
	"time"

	"github.com/quorate/quorate/node/api"
)

func init() {
	settingCases = append(settingCases, adviceCase{"offline site", secure, offlineSite})
}

func offlineSite(o *operator) {
	added := must(o.Admin.AddSite(o.ctx, api.NewSite{Name: "shop-7"}))(o.t)
	device := o.Nodes[0].ClientWith(added.Token)
	connect := api.LinkConnect{Outbound: []string{"count:*"}}
	connect.LinkRef = api.LinkRef{Site: added.Name, FleetID: added.Name, Identity: &api.SiteIdentity{ClusterID: "device"}}
	o.ok(device.LinkConnect(o.ctx, connect))
	o.Advance(5 * time.Minute)
	o.warned("sites")
	o.follow("site list").shows("shop-7")
	o.ok(device.LinkConnect(o.ctx, connect))
	o.cured("sites")
}
