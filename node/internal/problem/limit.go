package problem

import "github.com/quorate/quorate/node/api"

var (
	InvalidLimit = declare(entry{
		code: "invalid_limit", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The name or the figures of a concurrency or rate limit are invalid.",
		hint:    "set running, running_each, or starts or starts_each with per_seconds; see quorate help rate-limits",
	})
	limitSetByAdmin = declare(entry{
		code: "limit_set_by_admin", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "An admin wrote the concurrency or rate limit, and the caller is not an admin.",
		hint:    "ask an admin to change it with quorate limit set, or to delete it with quorate limit remove",
	})
)

// LimitSetByAdmin rejects a change to a limit that only an admin may change.
func LimitSetByAdmin(name, admin string) *api.Error {
	return limitSetByAdmin.Errorf("limit %q was set by the admin %q, so only an admin may change or delete it", name, admin)
}
