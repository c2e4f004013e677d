// Package resource stores typed configuration in the control shard. A new kind of configuration
// needs no ledger command and no peer method:
//
//	schedules := resource.NewKind[Schedule](store, "schedule")
//	schedules.Watch(func(all []resource.Item[Schedule], err error) { ... })
//	item, err := schedules.Put(ctx, resource.Write[Schedule]{Fleet: "web", Name: "nightly", Value: s})
//
// Resources are replicated, backed up and audited. They require ledger format 3. A value is stored
// as JSON, so its type may only gain fields. A secret is encrypted with the cluster key, and again
// after a key rotation. The limits are ledger.MaxResources and the constants beside it.
//
// The package does not authorize: the caller checks roles and fleets.
package resource
