package problem

import "github.com/quorate/quorate/node/api"

var (
	InvalidSite = declare(entry{
		code: "invalid_site", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The name of a site, or a request of its link, is invalid.",
		noHint:  inDetail,
	})
	SiteExists = declare(entry{
		code: "site_exists", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The hub already has a site with this name.",
		hint:    "choose another name, or get a new link file with quorate site replace",
	})
	SiteNotFound = declare(entry{
		code: "site_not_found", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The cluster has no site with this name.",
		hint:    "check the name with quorate site list, or add the site with quorate site add",
	})
	SiteInUse = declare(entry{
		code: "site_in_use", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "Another device, or a newer link on this one, has connected as the site.",
		hint:    "give each device its own link file, and run one link with it; for new hardware, run quorate site replace at the hub",
	})
)
