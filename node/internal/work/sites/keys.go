package sites

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A copy's key must never match a task of another origin, and must always match the earlier copy of its own task.
// The receiver therefore stores it in the scope of its origin. Invariants:
//
//   - Only the receiver knows the scope, so it does not depend on the release of the link or the origin.
//   - A device keeps its scope through restores and new tokens, because the hub's record lists its cluster IDs. A new
//     record derives the same scope from the first ID, which the device keeps. A site has one scope for its hub.
//   - Copies from before format 7 have no scope. An origin that may have sent some finds those first.

// maxKeyOrigins limits the devices of a site whose copies can be found by their keys.
const maxKeyOrigins = 8

// keyOrigin is a cluster that has sent copies.
type keyOrigin struct {
	Clusters []string `json:"clusters"`           // its first ID, which names the scope, and its latest ones after restores
	Unscoped bool     `json:"unscoped,omitempty"` // it may have copies from before format 7
}

func (o *keyOrigin) scope() string { return shard.KeyScope(o.Clusters[0]) }

// keyOrigins returns the origins of a link's copies, the current one first.
func (r *record) keyOrigins(site string) []keyOrigin {
	switch {
	case r.AtSite:
		return []keyOrigin{{Clusters: []string{"hub of " + site}, Unscoped: !r.AlwaysScoped}}
	case len(r.KeyOrigins) == 0 && r.Identity.ClusterID != "": // it connected before format 7
		list := withKeyOrigin(nil, &r.Identity, "", true)
		list[0].Clusters = slices.Insert(list[0].Clusters, 1, r.Former...) // their backups are the same device
		return list
	}
	return r.KeyOrigins
}

// withKeyOrigin returns a list that starts with the origin of a device. first and unscoped apply if that origin is new.
func withKeyOrigin(known []keyOrigin, id *api.SiteIdentity, first string, unscoped bool) []keyOrigin {
	list := []keyOrigin{{Clusters: []string{cmp.Or(first, id.RestoredFrom, id.ClusterID)}, Unscoped: unscoped}}
	for _, o := range known {
		if slices.Contains(o.Clusters, id.ClusterID) || slices.Contains(o.Clusters, id.RestoredFrom) {
			list[0] = o
		} else if len(list) < maxKeyOrigins {
			list = append(list, o)
		}
	}
	if ids := list[0].Clusters; !slices.Contains(ids, id.ClusterID) {
		list[0].Clusters = slices.Concat(ids[:1], ids[max(1, len(ids)-maxFormer):], []string{id.ClusterID})
	}
	return list
}

// noteKeyOrigin records the origin of the device that a hub has accepted.
func (s *Service) noteKeyOrigin(old, next *stored, first string) {
	if next.Value.AtSite || !s.hasFormat7() {
		return
	}
	id := &next.Value.Identity
	linkedBefore := id.Generation > 0
	next.Value.KeyOrigins = withKeyOrigin(old.Value.keyOrigins(old.Name), id, first, linkedBefore)
}

func (s *Service) hasFormat7() bool { return s.r.FormatOf(spec.ControlShard) >= ledger.Format7 }

// keyScope returns the scope of the link's new copies, or "" before format 7.
func (e *end) keyScope() string {
	if origins := e.keyOrigins(e.site); len(origins) > 0 && e.hasFormat7() {
		return origins[0].scope()
	}
	return ""
}

// KeyScopes returns the scopes of the copies in a fleet, or in all fleets if it is empty.
func (s *Service) KeyScopes(fleet string) map[string][]string {
	byFleet := map[string][]string{}
	for name, x := range *s.byName.Load() {
		if fleet != "" && fleet != x.Fleet {
			continue
		}
		for _, o := range x.Value.keyOrigins(name) {
			byFleet[x.Fleet] = append(byFleet[x.Fleet], o.scope())
		}
	}
	return byFleet
}

// storedKey returns the key under which a copy is stored. matches recognizes that copy among the tasks without a scope.
func (e *end) storedKey(ctx context.Context, key string, matches func(*api.Task) bool) (string, error) {
	scope := e.keyScope()
	if scope == "" || key == "" {
		return key, nil
	}
	if !e.keyOrigins(e.site)[0].Unscoped {
		return scope + key, nil
	}
	t, err := tasks.ByKey(ctx, e.tasks, e.fleet, key)
	switch {
	case err != nil && !isMissing(err):
		return "", err
	case err != nil: // the key has outlived its task, which may have been a copy
	case t == nil || !matches(t):
		return scope + key, nil
	default:
		if local, err := e.isSubmittedHere(ctx, t); local || err != nil {
			return scope + key, err
		}
	}
	scoped, err := tasks.ByKey(ctx, e.tasks, e.fleet, scope+key) // a local task may have taken the plain key since
	if scoped != nil || isMissing(err) {
		return scope + key, nil
	}
	return key, err
}

// isSubmittedHere reports whether a task is certainly no carrier's child. Even a tombstone names its parent.
func (e *end) isSubmittedHere(ctx context.Context, t *api.Task) (bool, error) {
	if t.ParentTaskID == "" {
		return true, nil
	}
	parent, err := e.tasks.Task(ctx, t.ParentTaskID, 0)
	if isMissing(err) { // as is every closed carrier
		return false, nil
	}
	return parent.Action != api.CarrierAction, err
}

// isCopyOf reports whether a task has the request of a copy, as far as that is still known.
func isCopyOf(t *api.Task, copied *api.TaskSpec) bool {
	inputGone := t.Evicted || t.Pruned || t.Erased || t.Continuations > 0
	return t.Action == copied.Action && t.Target == copied.Target && (inputGone || text.Same(t.Input, copied.Input))
}
