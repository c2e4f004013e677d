// Package webhook delivers webhook events and A2A push notifications. Each webhook or subscription
// is a destination, stored as a [ledger.Outlet]. Package remote adds its own class of destinations.
//
// Each shard's leader delivers that shard's events. It reads audit records from a cursor stored in
// the control shard, so the next leader can resume. Events of one task are delivered in order;
// events of different tasks may be reordered. Failed deliveries are retried with exponential
// backoff for a day. Delivery is at least once, and duplicates have the same ID.
//
// Destination hosts are subject to an allowlist; see [Service.AllowHost]. IP addresses are checked
// at connection time, after DNS resolution.
package webhook
