// Package message delivers one-off messages between agents and people.
//
// A message is stored durably until its recipient marks it read or it expires. Read messages are
// deleted; there is no history.
//
// # Storage
//
// A message is stored in a task shard chosen by its recipient. Ten thousand agents can send
// hundreds of messages per second, too many for the control shard, which every node replicates. All
// messages for one recipient are in one shard. That shard can therefore count them, reject new ones
// for a full inbox before logging them, and serve reads.
//
// # Fleets
//
// Every message belongs to a fleet, and a recipient has a separate inbox in each. A message that was
// stored before ledger format 3 has no fleet in the ledger; readers derive it from the envelope.
//
// # Delivery
//
// Messages appear in the inbox alongside handoff offers (package handoff). A long poll on the inbox
// returns when a message arrives.
//
// The envelope follows the published format. The payload is opaque data from the sender. A
// signature in the envelope is stored but not verified; the sender is authenticated by the request.
package message
