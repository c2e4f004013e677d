// Package resource stores typed configuration in the control shard. A new kind of configuration
// needs no ledger command and no peer method:
//
//	notices := resource.NewKind[Notice](store, "notice")
//	notices.Watch(func(all []resource.Item[Notice], err error) { ... })
//	item, err := notices.Put(ctx, resource.Write[Notice]{Fleet: "web", Name: "current", Value: n})
//
// Resources are replicated, backed up and audited. They require ledger format 3. A value is stored
// as JSON, so its type may only gain fields. A secret is encrypted with the cluster key, and again
// after a key rotation. The limits are ledger.MaxResources and the constants beside it.
//
// The package does not authorize: the caller checks roles and fleets.
package resource
