package api

import "time"

// States of a [Site].
const (
	SiteNew     = "new"     // no device has connected with the current link file
	SiteOnline  = "online"  // its link is in contact with the hub
	SiteOffline = "offline" // its link has been silent for three heartbeat intervals
)

// Site is a cluster that links to this one. Its name is also that of its fleet.
type Site struct {
	Name        string     `json:"name"`
	State       string     `json:"state" enum:"new,online,offline"`
	LastContact *time.Time `json:"last_contact_at,omitempty" doc:"Absent if unknown"`
	Waiting     int        `json:"waiting_tasks" doc:"Ready tasks that the site has not taken yet"`
	Held        int        `json:"held_tasks" doc:"Tasks that the site has taken, and not reported on"`
	Pools       []string   `json:"pools,omitempty" doc:"The fleets whose agents serve the site's uploads"`
	Take        []string   `json:"take,omitempty" doc:"The capabilities that the link takes from the hub"`
	Send        []string   `json:"send,omitempty" doc:"The capabilities that the link sends to the hub"`
	ClusterID   string     `json:"cluster_id,omitempty" doc:"The site's cluster. The hub refuses any other"`
	AddedAt     time.Time  `json:"added_at"`

	Version         string       `json:"version,omitempty" doc:"The release of the site's node. Absent if the node or its link is too old to report it"`
	Endpoint        *HubEndpoint `json:"endpoint,omitempty" doc:"Absent if the link file has the hub's default addresses"`
	TokenID         string       `json:"token_id,omitempty" doc:"The token of the current link file"`
	PendingTokenIDs []string     `json:"pending_token_ids,omitempty" doc:"The tokens of newer link files with which no device has connected, oldest first"`
}

// HubEndpoint is how a site reaches its hub. The hub stores it for the site's next link file.
type HubEndpoint struct {
	Addresses []string `json:"addresses" doc:"1 to 32 URLs"`
	Trust     string   `json:"trust" enum:"cluster,file,system" doc:"The CAs that verify the addresses"`
}

// Values of [HubEndpoint.Trust].
const (
	TrustCluster = "cluster" // the hub's own CA
	TrustFile    = "file"    // certificates in the link file
	TrustSystem  = "system"  // the CAs of the site's operating system
)

// SiteList holds sites, sorted by name.
type SiteList struct {
	Sites []Site `json:"sites"`
	Links []Site `json:"links,omitempty" doc:"At a site: its own links. Their waiting and held tasks are uploads"`

	MissingShards []uint32 `json:"missing_shards,omitempty" doc:"Shards whose tasks are not counted, because no leader reported them"`
}

// NewSite is a request to add a site.
type NewSite struct {
	Name        string   `json:"name" doc:"Up to 64 letters, digits, dots, hyphens and underscores"`
	Pools       []string `json:"pools,omitempty" doc:"The fleets whose agents serve the site's uploads"`
	AutoApprove []string `json:"auto_approve,omitempty" doc:"The effects that need no approval at the hub, as in a fleet's record"`
	RequestID   string   `json:"request_id,omitempty" doc:"A random text. A repeated request with it replaces the token that the first one created"`

	PoolGrants []string     `json:"pool_grants,omitempty" doc:"The children and hooks that the pools' agents may create, as in a fleet's record"`
	Endpoint   *HubEndpoint `json:"endpoint,omitempty"`
	Token      string       `json:"token,omitempty" doc:"The token of an existing link file, to accept instead of a new one. If the site exists, its other tokens work until a device connects with this one"`
}

// NewSiteToken is a request for the token of a site's next link file.
type NewSiteToken struct {
	KeepOld  bool         `json:"keep_old,omitempty" doc:"Revoke the older tokens when a device first connects with the new one, instead of now"`
	Endpoint *HubEndpoint `json:"endpoint,omitempty" doc:"Default: unchanged"`
}

// LinkStatus tells a site whether its link is connected to the hub.
type LinkStatus struct {
	LinkRef
	Generation uint64 `json:"generation" doc:"The status of a link that a newer one has replaced is ignored"`
	Online     bool   `json:"online,omitempty"`
}

// SiteEnrolment has the secret of a site's link file.
type SiteEnrolment struct {
	Name  string `json:"name"`
	Token string `json:"token" doc:"Returned only once. It does not expire"`
}
