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
}

// SiteList holds sites, sorted by name.
type SiteList struct {
	Sites []Site `json:"sites"`

	MissingShards []uint32 `json:"missing_shards,omitempty" doc:"Shards whose tasks are not counted, because no leader reported them"`
}

// NewSite is a request to add a site.
type NewSite struct {
	Name        string   `json:"name" doc:"Up to 64 letters, digits, dots, hyphens and underscores"`
	Pools       []string `json:"pools,omitempty" doc:"The fleets whose agents serve the site's uploads"`
	AutoApprove []string `json:"auto_approve,omitempty" doc:"The effects that need no approval at the hub, as in a fleet's record"`
	RequestID   string   `json:"request_id,omitempty" doc:"A random text. A repeated request with it replaces the token that the first one created"`
}

// SiteEnrolment has the secret of a site's link file.
type SiteEnrolment struct {
	Name  string `json:"name"`
	Token string `json:"token" doc:"Returned only once. It does not expire"`
}
