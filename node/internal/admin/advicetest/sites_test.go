//go:build e2e

package advicetest_test

import (
	"path/filepath"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
)

func init() {
	settingCases = append(settingCases, adviceCase{"offline site", secure, offlineSite}, adviceCase{"old link file", secure, oldLinkFile})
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

func oldLinkFile(o *operator) {
	o.ok(o.Admin.AddSite(o.ctx, api.NewSite{Name: "shop-7"}))
	for range 24 {
		o.RotateKey()
	}
	o.warned("link files")
	o.follow("site rotate", "SITE", "shop-7")
	file := must(link.ReadFile(filepath.Join(o.shell.dir, "shop-7.link")))(o.t)
	connect := api.LinkConnect{Outbound: []string{"count:*"}}
	connect.LinkRef = api.LinkRef{Site: file.Site, FleetID: file.Site, Identity: &api.SiteIdentity{ClusterID: "device"}}
	o.ok(o.Nodes[0].ClientWith(file.Token).LinkConnect(o.ctx, connect))
	o.cured("link files")
}
